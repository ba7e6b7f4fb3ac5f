package model

import (
	"testing"
	"time"
)

func TestTwoCopiesNeedTheEndOfTheWindowOrAWrongClock(t *testing.T) {
	l := New()
	l.NoteFault() // it allows no second copy
	l.Sending(&Message{ID: "m", Topic: "T"})
	check := func(apart int64) error {
		return l.CheckCopies("m", Copy{Stored: 1000 + apart}, Copy{Stored: 1000}, 30*time.Second)
	}
	if check(29_999) == nil || check(30_000) != nil {
		t.Errorf("within the window: %v; after it: %v", check(29_999), check(30_000))
	}
	l.ClockSet(-10 * time.Second)
	if check(19_999) == nil || check(20_000) != nil {
		t.Errorf("with a clock that is 10 s behind: %v, and %v", check(19_999), check(20_000))
	}
}

func TestOnlyTheCopyThatWasStoredUncheckedMayBeADuplicate(t *testing.T) {
	l := New()
	l.StoredUnchecked(200)
	check := func(later int64) error {
		return l.CheckCopies("m", Copy{Place: Place{At: later}}, Copy{Place: Place{At: 100}}, time.Hour)
	}
	if check(200) != nil || check(300) == nil {
		t.Errorf("the unchecked copy: %v; another: %v", check(200), check(300))
	}
}
