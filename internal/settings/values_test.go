package settings

import "testing"

func TestValues(t *testing.T) {
	defaults := new(Values)
	changed := RegionID.With(TraceOn.With(defaults, false), "here")
	if TraceOn.Of(changed) || RegionID.Of(changed) != "here" || !LongPolling.Of(changed) {
		t.Errorf("changed: %v", changed)
	}
	if RegionID.With(changed, "there"); RegionID.Of(changed) != "here" || !TraceOn.Of(defaults) {
		t.Error("With has changed its argument")
	}
	if got := PopPollingSize.Of(PopPollingSize.With(PopPollingSize.With(defaults, 5), 0)); got != 1024 {
		t.Errorf("popPollingSize=0 gives %d, want the default", got)
	}
	if got := InMemoryMaxRatio.Of(InMemoryMaxRatio.With(defaults, 0)); got != 0 {
		t.Errorf("accessMessageInMemoryMaxRatio=0 gives %d", got)
	}
	if n := testing.AllocsPerRun(10, func() { RegionID.Of(changed) }); n != 0 {
		t.Errorf("a read allocates %v times", n)
	}
}
