//go:build interop

package cluster

import (
	"regexp"
	"slices"
	"strings"
)

var (
	messageIDs = regexp.MustCompile(`[0-9A-F]{32,56}`)

	// masks replace what differs from run to run, in this order.
	masks = []struct {
		pattern *regexp.Regexp
		with    string
	}{
		{regexp.MustCompile(`(?s)#Consumer jstack#.*`), "STACKS"},
		{messageIDs, "ID"},
		{regexp.MustCompile(`DiskRatio_/\S+`), "DiskRatio_DIR"},
		{regexp.MustCompile(`\.\d{4,}`), ".0"}, // long fractions would pass for times
		{regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(,\d+)?|\d{13,}`), "TIME"},
		{regexp.MustCompile(`\d+\.\d+\.\d+\.\d+(:\d+)?`), "ADDR"},
		{regexp.MustCompile(`V\d_\d_\d|version=\d+`), "VERSION"},
		{regexp.MustCompile(`(/tmp|\{dir\})/`), "DIR/"},
		{regexp.MustCompile(`[ \t]+`), " "},
	}

	// The recorded servers had run other scenarios before. These calls print counts,
	// offsets or rates that depend on that, and lists with those scenarios' names.
	withFigures       = regexp.MustCompile(`^(broker|cluster|consume[rM]|query|print|send|checkMsg|statsAll|topicStatus|resetOffsetByTime|skip|haStatus|\w+WritePerm)`)
	anyFigure         = regexp.MustCompile(`-?\d+(\.\d+)?(E-?\d+)?`)
	scenarioNames     = regexp.MustCompile(`\b[TG]_\w+`)
	namesOfTheseCalls = regexp.MustCompile(`^[TG]_(admin|offline|made|static|pop$)`)

	responseCode = regexp.MustCompile(`CODE: \d+`)
	onlyReads    = regexp.MustCompile(`^(topic|print|queryCq|queryMsgBy\w+(-a|-range)?$|consumeMessage-|consumerProgress|\w+Connection|statsAll-t|brokerConsume|get\w+r?Config$|getCold|haStatus|clusterList)`)
)

// masked returns the lines of an output that are compared with a recording. A failure
// is one more line, with the response code if withCode.
func masked(name string, out toolOutput, withCode bool) []string {
	text := out.Stdout
	for _, m := range masks {
		text = m.pattern.ReplaceAllString(text, m.with)
	}
	var lines []string
	for line := range strings.Lines(text) {
		if slices.ContainsFunc(scenarioNames.FindAllString(line, -1), func(n string) bool { return !namesOfTheseCalls.MatchString(n) }) {
			continue
		}
		if withFigures.MatchString(name) {
			line = anyFigure.ReplaceAllString(line, "N")
		}
		lines = append(lines, strings.TrimSpace(line))
	}
	switch {
	case out.failed() && withCode:
		lines = append(lines, "FAILED "+responseCode.FindString(out.Stderr))
	case out.failed():
		lines = append(lines, "FAILED")
	}
	return lines
}

// exact returns the lines of an output, with only the temporary directory made alike.
func exact(out toolOutput) []string {
	return strings.Split(strings.ReplaceAll(out.Stdout, "{dir}", "/tmp"), "\n")
}

// A difference is text that may differ in some calls, with the reason.
type difference struct{ calls, text, reason string }

// explain compares two sets of lines; mqadmin prints most lists in the order of a hash
// table. It removes the text of known differences and returns the reasons that applied.
func explain(name string, want, got []string, known []difference) (reasons []string, unexplained string) {
	for _, d := range known {
		if !regexp.MustCompile(`^(` + d.calls + `)$`).MatchString(name) {
			continue
		}
		before, text := differing(want, got), regexp.MustCompile(d.text)
		for _, lines := range [][]string{want, got} {
			for i := range lines {
				lines[i] = text.ReplaceAllString(lines[i], "")
			}
		}
		if differing(want, got) != before {
			reasons = append(reasons, d.reason)
		}
	}
	return reasons, differing(want, got)
}

func differing(want, got []string) string {
	only := func(mark string, these, others []string) (text string) {
		for _, line := range slices.Compact(slices.Sorted(slices.Values(these))) {
			if line != "" && !slices.Contains(others, line) {
				text += mark + line + "\n"
			}
		}
		return text
	}
	return only("- ", want, got) + only("+ ", got, want)
}
