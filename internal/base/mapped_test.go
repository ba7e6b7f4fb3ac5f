package base

import "testing"

type countedPin struct{ releases int }

func (p *countedPin) Release() { p.releases++ }

func TestMapped(t *testing.T) {
	file := []byte("0123456789")
	var m Mapped
	var pin countedPin
	m.Add(file[0:2:2])
	m.Add(file[2:4:4])
	m.Add(file[6:9:9])
	m.Keep(&pin)
	if len(m.Pieces()) != 2 || m.Len() != 7 {
		t.Errorf("%d bytes in %q", m.Len(), m.Pieces())
	}
	for skip := range 8 {
		if got, ok := m.AppendTo([]byte("x"), skip); !ok || string(got) != "x"+"0123678"[skip:] {
			t.Errorf("after %d bytes: %q, %v", skip, got, ok)
		}
	}
	m.Release()
	m.Release()
	if pin.releases != 1 || m.Len() != 0 {
		t.Errorf("%d releases, and %d bytes are left", pin.releases, m.Len())
	}
}

func TestGuardFaultsPassesOtherPanicsOn(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the guard has hidden a nil pointer")
		}
	}()
	var pin *countedPin
	GuardFaults(pin.Release)
}
