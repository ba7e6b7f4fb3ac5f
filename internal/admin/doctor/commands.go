package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// This file spells the commands of fixes.

// localNameServer is the one that commands ask unless they are given another.
const localNameServer = "127.0.0.1:9876"

// line returns the command line of a command such as "topic update" for the examined cluster.
func (e *exam) line(command string, args ...any) string {
	for _, flag := range e.Reach {
		args = append(args, flag)
	}
	if servers := strings.Join(e.admin.NameServers(), ";"); servers != localNameServer && len(e.Reach) == 0 {
		args = append(args, "-n", servers)
	}
	words := []string{"gantry", command}
	for _, arg := range args {
		words = append(words, admin.ShellWord(fmt.Sprint(arg)))
	}
	return strings.Join(words, " ")
}

// command is line for a verb of "gantry admin".
func (e *exam) command(verb string, args ...any) string { return e.line("admin "+verb, args...) }

// inCluster is line for a command that needs the name of the cluster if there are several.
func (e *exam) inCluster(cluster, command string, args ...any) string {
	if slices.ContainsFunc(e.servers, func(s *server) bool { return s.Cluster != cluster }) {
		args = append(args, "-c", cluster)
	}
	return e.line(command, args...)
}

func (e *exam) createTopic(topic string) string {
	if len(e.servers) == 0 {
		return e.line("topic create", topic)
	}
	return e.inCluster(e.servers[0].Cluster, "topic create", topic)
}

func permissionName(t remoting.TopicConfig) string { return catalog.SettingOf(t, "permission") }

// updateTopic returns the command that gives a topic of s the queues, permission, type and order of want.
func (e *exam) updateTopic(s *server, want remoting.TopicConfig) string {
	t := s.topics[want.TopicName]
	if want.Order != t.Order {
		return e.orderTopic(s, want)
	}
	args := []any{want.TopicName}
	if want.ReadQueueNums == want.WriteQueueNums && (want.ReadQueueNums != t.ReadQueueNums || want.WriteQueueNums != t.WriteQueueNums) {
		args = append(args, "--queues", want.ReadQueueNums)
	} else {
		if want.ReadQueueNums != t.ReadQueueNums {
			args = append(args, "--read-queues", want.ReadQueueNums)
		}
		if want.WriteQueueNums != t.WriteQueueNums {
			args = append(args, "--write-queues", want.WriteQueueNums)
		}
	}
	if want.Perm != t.Perm {
		args = append(args, "--permission", permissionName(want))
	}
	if messageType(want) != messageType(t) {
		args = append(args, "--type", strings.ToLower(messageType(want)))
	}
	return e.line("topic update", append(args, "--broker", s.Name)...)
}

// orderTopic is updateTopic by the verb of mqadmin, which alone sets the flag order. It would reset
// the settings that it is not given.
func (e *exam) orderTopic(s *server, t remoting.TopicConfig) string {
	args := []any{"-b", s.Addr, "-t", t.TopicName, "-r", t.ReadQueueNums, "-w", t.WriteQueueNums, "-p", t.Perm, "-o", t.Order}
	if t.TopicSysFlag&metadata.TopicFlagUnit != 0 {
		args = append(args, "-u", true)
	}
	if t.TopicSysFlag&metadata.TopicFlagUnitSub != 0 {
		args = append(args, "-s", true)
	}
	if messageType(t) != messageType(s.topics[t.TopicName]) {
		args = append(args, "-a", "+message.type="+messageType(t))
	}
	return e.command("updateTopic", args...)
}

// rewind returns the command that shows what moving a group back to a time would deliver again.
func (e *exam) rewind(g *group, topic string, to any) string {
	return e.line("group seek", g.name, "--topic", topic, "--to", to, "--dry-run")
}

// showMessage returns the command that shows the message of which a line of evidence tells, or else the group.
func (e *exam) showMessage(g *group, line Text) string {
	if m, ok := MessageIn(line); ok {
		return e.line("message get", m.ID, "--topic", m.Topic)
	}
	return e.line("group describe", g.name)
}
