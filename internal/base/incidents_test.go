package base

import (
	"strconv"
	"testing"
)

func TestIncidents(t *testing.T) {
	var l Incidents
	for _, step := range []struct{ at, want int64 }{{0, 2}, {1, 4}, {1 + incidentPause.Milliseconds(), 2}} {
		l.Note(Incident{Topic: "T", Count: 2, At: step.at})
		if all := l.All(); len(all) != 1 || all[0].Count != step.want {
			t.Errorf("%+v: %+v", step, all)
		}
	}
	for i := range maxIncidents {
		l.Note(Incident{Topic: "T", Group: strconv.Itoa(i)})
	}
	if all := l.All(); len(all) != maxIncidents || all[0].Group != "0" {
		t.Errorf("%d incidents, the first %+v", len(all), all[0])
	}
}
