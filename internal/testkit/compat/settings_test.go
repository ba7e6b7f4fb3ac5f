package compat_test

import (
	"regexp"
	"testing"
)

// hasSetting checks a line in the output of a command that lists settings.
func (s server) hasSetting(t *testing.T, name, want string, args ...string) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^` + name + ` += *(.*?) *$`).FindStringSubmatch(s.ask(t, args...))
	if line == nil || line[1] != want {
		t.Errorf("got %q, want %s = %s", line, name, want)
	}
}

func (s server) brokerHasSetting(t *testing.T, name, want string) {
	t.Helper()
	s.hasSetting(t, name, want, "admin", "getBrokerConfig", "-b", s.Broker)
}

// The release has written the change into its broker.conf.
func TestSettingChangedInTheFile(t *testing.T) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		newMachine().serve(t, r.flags("single")...).brokerHasSetting(t, "fileReservedTime", "4711")
	})
}

// The release has saved the changes in the directory. They replace a flag, a line of the file and a default.
func TestSettingsChangedInTheDirectory(t *testing.T) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		m := newMachine()
		serve := func(name string) server {
			s := m.serve(t, r.flags(name, "--set", "autoCreateTopicEnable=true", "--set", "orderMessageEnable=false")...)
			s.brokerHasSetting(t, "autoCreateTopicEnable", "false")
			s.brokerHasSetting(t, "fileReservedTime", "1234")
			s.brokerHasSetting(t, "flushDiskType", "ASYNC_FLUSH")
			if code, _, _ := s.try(t, "send", "New", "--body", "x", "--namesrv", s.NameServer); code == 0 {
				t.Errorf("%s has created a topic for a producer", name)
			}
			s.receives(t, []string{"1"}, "receive", "Orders")
			return s
		}
		s := serve("changed")
		s.hasSetting(t, "orderMessageEnable", "true", "admin", "getNamesrvConfig")
		s.stop()

		m.run(t, "store", "restore", r.dir("changed-backup"), "--out", r.dir("restored"), "--config", r.dir("broker.conf"))
		serve("restored")
	})
}
