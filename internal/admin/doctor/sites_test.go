package doctor

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/sites"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// siteCauses are planted in this file.
var siteCauses = []Cause{StandbyBehind, StandbyLearners, SiteMajority, SiteMissing, DivergedMessages, FormerMaster}

// expectAtSites compares all findings and notes, each as "severity cause", and looks for parts in them.
func expectAtSites(t *testing.T, s *admintest.Sites, want string, parts ...string) {
	t.Helper()
	report, err := Examine(t.Context(), s.Admin, Options{Skip: []Cause{OpenPorts}, Patience: 3 * time.Second})
	all := slices.Concat(report.Findings, report.Notes)
	got := strings.Join(slices.Compact(admin.Map(all, func(f Finding) string { return string(f.Severity) + " " + string(f.Cause) })), ", ")
	text, _ := json.Marshal(all)
	if err != nil || got != want || slices.ContainsFunc(parts, func(part string) bool { return !platform.Contains(string(text), part) }) {
		t.Errorf("got %q, %v; want %q with %q\n%s", got, err, want, parts, text)
	}
}

func TestStandbyIsJudgedApartFromSlaves(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, "third")
		// The brokers get machines of their own, so that the slow link spares the controllers.
		s.Hosts["east"], s.Hosts["west"] = s.Net.Host("10.1.0.2"), s.Net.Host("10.2.0.2")
		master, slave := s.Start("east", "a", "minInSyncReplicas=2"), s.Start("east", "a", "minInSyncReplicas=2")
		west := s.Options("west", "a", "listenPort=10911")
		standby := s.StartWith(west)
		s.Send("east", master)
		expectAtSites(t, s, "")
		if err := standby.Ready(); err != nil {
			t.Error(err)
		}

		servertest.Stop(t, standby)
		s.Send("east", master)
		expectAtSites(t, s, "warning standby-behind", "10.2.0.2:10911 in site west is not connected", "lags by 7 s")

		s.StartWith(west)
		heal := s.Net.Delay(s.Hosts["east"], s.Hosts["west"], 10*time.Second)
		s.Send("east", master)
		expectAtSites(t, s, "warning standby-behind", "in site west lags by")
		heal()

		servertest.Stop(t, slave)
		time.Sleep(time.Minute)
		if _, err := s.Retire(t.Context(), slave.Addr()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		expectAtSites(t, s, "critical replica-behind", "is missing a replica")
	})
}

func TestSiteMajority(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for third, want := range map[string]string{"east": "warning", "west": "note"} {
		synctest.Test(t, func(t *testing.T) {
			s := admintest.StartSites(t, third)
			s.Start("east", "a")
			expectAtSites(t, s, "")
			s.Start("west", "a")
			expectAtSites(t, s, want+" site-majority", "loss of site "+third)
		})
	}
}

func TestSiteMissing(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, "third")
		master := s.Start("east", "a", "siteName=")
		s.Start("west", "a")
		s.Start("east", "b")
		slave := s.Start("east", "b", "siteName=")
		expectAtSites(t, s, "warning site-missing, note one-copy", master.Addr()+" has no siteName", slave.Addr()+" has no siteName")
		learner := s.Start("west", "b", "asyncLearner=true")
		expectAtSites(t, s, "warning standby-learners, warning site-missing, note one-copy", learner.Addr()+" has asyncLearner")
	})
}

func TestLostSiteAndItsReturn(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := admintest.StartSites(t, "third")
		east := s.Options("east", "a", "listenPort=10911")
		old := s.StartWith(east)
		s.Start("west", "a")
		s.Send("east", old)
		heal := s.Silence("east")
		s.Send("east", old)
		time.Sleep(2 * time.Minute)
		expectAtSites(t, s, "critical no-master, warning server-down, note site-majority", "gantry site promote west")

		status, err := sites.Read(t.Context(), sites.EnvOf(s.Admin), []string{"10.3.0.1:9878"})
		if err == nil {
			_, err = sites.Promote(t.Context(), sites.EnvOf(s.Admin), status, status.Groups[0], "west")
		}
		if err != nil {
			t.Fatal(err)
		}
		expectAtSites(t, s, "warning standby-behind, warning site-majority, warning server-down, note former-master", "10.1.0.1:10911 in site east is not connected", "gantry cluster forget-master a")

		heal()
		servertest.Stop(t, old)
		s.StartWith(east)
		time.Sleep(15 * time.Second)                                                            // until the master has asked for the members
		dir := strings.TrimSuffix(admin.ShellWord(filepath.FromSlash("/a/diverged/2000")), "'") // the rest is a time
		expectAtSites(t, s, "warning diverged-messages, note former-master", "gantry store export "+dir, "--from-physical 220 ")
		if _, err := s.ForgetMaster(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		if err := east.FS.Rename("/a/diverged", "/kept"); err != nil {
			t.Fatal(err)
		}
		expectAtSites(t, s, "")
	})
}
