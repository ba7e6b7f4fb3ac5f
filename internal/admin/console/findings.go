package console

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// findingsOnPage is the number of findings on a page that is about something else.
const findingsOnPage = 5

// An examination is what a page shows of the last examination of the cluster.
type examination struct {
	At        int64              `json:"timestamp"` // 0: none has succeeded
	Failure   string             `json:"failure"`
	Total     int                `json:"total"`
	Findings  []shownFinding     `json:"findings"`
	Notes     []shownFinding     `json:"notes"` // the first ones
	Unchecked []doctor.Unchecked `json:"unchecked"`

	// Whole says that it is about the whole cluster, so that having no finding is worth saying.
	Whole bool `json:"-"`
	// Open shows the findings unfolded.
	Open bool `json:"-"`
}

// addFindings gives a page the findings that concern its subject.
func (v *visit) addFindings(page, subject string, d data) {
	concerns := map[string]func(*doctor.Report, doctor.Finding) bool{
		"overview": func(*doctor.Report, doctor.Finding) bool { return true },
		"topic":    func(r *doctor.Report, f doctor.Finding) bool { return r.Touches(f, "", subject) },
		"group":    func(r *doctor.Report, f doctor.Finding) bool { return r.Touches(f, subject, "") },
		"brokers":  func(_ *doctor.Report, f doctor.Finding) bool { return f.Broker != "" && f.Topic+f.Group == "" },
		"broker":   func(_ *doctor.Report, f doctor.Finding) bool { return f.Broker == subject },
	}[page]
	if concerns == nil || v.c.opts.Doctor == nil {
		return
	}
	e := v.examination(concerns, page == "overview", func(all []doctor.Finding) []doctor.Finding { return all[:min(len(all), findingsOnPage)] })
	e.Open = page != "overview" && e.Total == 1
	d["Doctor"] = e
}

// mayKnow reports whether the user may see a finding. The examination is made with the server's
// credentials, so the user's rights are applied here.
func (v *visit) mayKnow(f doctor.Finding) bool {
	return (f.Topic+f.Group != "" || v.mayList()) &&
		(f.Group == "" || v.user.mayKnowGroup(f.Group)) &&
		!slices.ContainsFunc(f.Reveals(), func(topic string) bool { return !v.user.mayKnowTopic(topic) })
}

// A mark tells in a list that there are findings about a row.
type mark struct {
	Findings int  `json:"findings"`
	Critical bool `json:"critical"`
}

// markOf returns the mark of a group or a topic; one of them is "".
func (v *visit) markOf(group, topic string) (m mark) {
	if v.c.opts.Doctor == nil {
		return m
	}
	report, _ := v.c.opts.Doctor.Latest() // the overview shows the error
	for _, f := range report.Findings {
		if report.Touches(f, group, topic) && v.mayKnow(f) {
			m.Findings, m.Critical = m.Findings+1, m.Critical || f.Severity == doctor.Critical
		}
	}
	return m
}

// examination counts the findings that a page is about and the user may see, and shows those
// that choose keeps of them.
func (v *visit) examination(concerns func(*doctor.Report, doctor.Finding) bool, whole bool, choose func([]doctor.Finding) []doctor.Finding) *examination {
	report, err := v.c.opts.Doctor.Latest()
	hidden := func(f doctor.Finding) bool { return !concerns(&report, f) || !v.mayKnow(f) }
	found, notes := slices.DeleteFunc(slices.Clone(report.Findings), hidden), slices.DeleteFunc(slices.Clone(report.Notes), hidden)
	e := &examination{Total: len(found), Findings: []shownFinding{}, Notes: []shownFinding{}, Unchecked: []doctor.Unchecked{}, Whole: whole && v.mayList()}
	if !report.At.IsZero() {
		e.At = report.At.UnixMilli()
	}
	for _, f := range choose(found) {
		e.Findings = append(e.Findings, v.show(&report, f))
	}
	for _, f := range notes[:min(len(notes), pageSize)] {
		e.Notes = append(e.Notes, v.show(&report, f))
	}
	if e.Whole {
		e.Unchecked = append(e.Unchecked, report.Unchecked...)
	}
	if e.Whole && err != nil {
		e.Failure = err.Error()
	}
	return e
}

// findings lists all findings.
func (v *visit) findings() {
	if v.c.opts.Doctor == nil {
		v.fail(admin.NotFoundf("This server does not examine the cluster."))
		return
	}
	var page table[doctor.Finding]
	e := v.examination(func(*doctor.Report, doctor.Finding) bool { return true }, true, func(all []doctor.Finding) []doctor.Finding {
		page = tableOf(v, "", all)
		return page.Rows
	})
	v.render("all findings", "./", phrase.Of("Findings"), data{"Doctor": e, "Next": page.Next, "pages": page})
}
