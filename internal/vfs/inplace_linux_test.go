package vfs

import (
	"errors"
	"testing"
)

func TestInPlace(t *testing.T) {
	f, err := TempFile()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 64 << 20
	_, err = f.WriteAt([]byte("cached"), 0)
	err = errors.Join(err, f.Truncate(size))
	m, mapErr := f.Map(false)
	if err != nil || mapErr != nil {
		t.Fatal(err, mapErr)
	}
	defer m.Unmap()
	if got := InPlace(m, 1, 4); string(got) != "ache" {
		t.Errorf("a cached page: %q", got)
	}
	for name, got := range map[string][]byte{
		"a page that is not cached": InPlace(m, size/2, 4),
		"beyond the end":            InPlace(m, size-2, 4),
		"another kind of mapping":   InPlace(struct{ Mapping }{m}, 1, 4),
		"no mapping":                InPlace(nil, 1, 4),
	} {
		if got != nil {
			t.Errorf("%s: %q", name, got)
		}
	}
}
