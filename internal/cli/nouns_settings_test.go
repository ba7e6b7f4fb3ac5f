package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestSettingsOfAllReplicas(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		want := func(code int, line string, parts ...string) {
			t.Helper()
			got := s.operator.askIn("", strings.Fields(line)...)
			text := strings.Join(strings.Fields(got.stdout+got.stderr), " ")
			for _, part := range parts {
				if got.code != code || !strings.Contains(text, part) {
					t.Errorf("%s: want %d and %q, got %+v", line, code, part, got)
				}
			}
		}
		want(exitOK, "settings set fileReservedTime=168 deleteWhen=05", "10.0.0.3:10911 fileReservedTime", "survives a restart")
		want(exitOK, "settings get fileReservedTime maxIndexNum", "fileReservedTime 168 all at run time", "maxIndexNum 400 all with a restart")
		if rows := s.operator.must(exitOK, "settings", "get", "--differing", "--json"); rows != "" {
			t.Errorf("the machines of a new cluster differ: %s", rows)
		}

		want(exitOK, "settings set fileReservedTime 24 -b 10.0.0.2:10911", "168 24")
		want(exitOK, "settings get", "fileReservedTime 24 10.0.0.2:10911", "differ in fileReservedTime, so")
		values := jsonLines[admin.SettingValue](t, s.operator.must(exitOK, "settings", "get", "--differing", "--json"))
		if len(values) != 2 || len(values[0].Brokers) != 2 || len(values[1].DiffersIn) != 1 || *values[1].NeedsRestart {
			t.Errorf("%+v", values)
		}

		want(exitFailed, "settings set deleteWhen=06 maxIndexNum=800", "needs a restart", "0 of 3")
		want(exitFailed, "settings set fileReservedTime=soon", "fileReservedTime=soon")
		want(exitFound, "settings set fileReserveTime=1", "did you mean fileReservedTime")
		want(exitUsage, "settings set brokerIP1=10.0.0.1", "--broker ADDRESS")
		want(exitUsage, "settings set deleteWhen", "NAME=VALUE")
		want(exitOK, "settings get deleteWhen", "deleteWhen 05 all")

		s.three[2].stop()
		time.Sleep(time.Second)
		want(exitFailed, "settings set deleteWhen=07", "10.0.0.1:10911 deleteWhen 05 07", "10.0.0.3:10911 of broker-a is not running")
		s.three[2].join()
		s.awaitWhole()
		want(exitOK, "settings get fileReservedTime deleteWhen", "168 10.0.0.1:10911, 10.0.0.3:10911", "05 10.0.0.3:10911")
	})
}
