package base

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestIncidents(t *testing.T) {
	var l Incidents
	for _, step := range []struct{ at, want int64 }{{0, 2}, {1, 4}, {1 + incidentPause.Milliseconds(), 2}} {
		l.Note(Incident{Topic: "T", Count: 2, At: step.at})
		if all := l.All(step.at); len(all) != 1 || all[0].Count != step.want {
			t.Errorf("%+v: %+v", step, all)
		}
	}
	for i := range maxIncidents {
		l.Note(Incident{Topic: "T", Group: strconv.Itoa(i)})
	}
	if all := l.All(0); len(all) != maxIncidents || all[0].Group != "0" {
		t.Errorf("%d incidents, the first %+v", len(all), all[0])
	}
}

func TestIncidentsAgeAfterAClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Incidents
		began := time.Now()
		l.Note(Incident{Count: 1, At: began.Add(45 * time.Hour).UnixMilli()})
		time.Sleep(incidentPause)
		for _, now := range []time.Time{time.Now(), time.Now().Add(45 * time.Hour)} {
			if got, want := l.All(now.UnixMilli())[0].At, now.Add(-incidentPause).UnixMilli(); got != want {
				t.Errorf("at %v the incident is of %d, want %d", now, got, want)
			}
		}
		now := time.Now().UnixMilli()
		l.Note(Incident{Count: 1, At: now})
		if got := l.All(now)[0]; got.Count != 1 {
			t.Errorf("the series goes on after a pause: %+v", got)
		}
	})
}
