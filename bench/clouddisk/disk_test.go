//go:build linux && (amd64 || arm64)

package main

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestLimits(t *testing.T) {
	for _, c := range []struct {
		name     string
		requests int
		size     uint32
		want     time.Duration // until the last one is complete
	}{
		{"one request", 1, 4096, latency},
		{"a burst overlaps", 50, 4096, latency},
		{"small requests", 3000, 4096, time.Second - burst + latency},
		{"large requests", 500, 250_000, time.Second - burst + latency},
	} {
		var l limits
		var took time.Duration
		for range c.requests {
			took = l.admit(time.Hour, c.size) - time.Hour
		}
		if (took - c.want).Abs() > 2*time.Microsecond {
			t.Errorf("%s: %v, want %v", c.name, took, c.want)
		}
	}
}

func TestImageReadsWhatWasWritten(t *testing.T) {
	const size = 8 * pageSize
	m, err := newImage(size)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(m.bytes)
	want, random := make([]byte, size), rand.New(rand.NewPCG(1, 1))
	m.write(0, want)
	if slices.Contains(m.used, true) {
		t.Error("zeros take memory")
	}
	for i := range 200 {
		offset := random.IntN(size)
		data := bytes.Repeat([]byte{byte(i % 3)}, random.IntN(size-offset))
		m.write(offset, data)
		copy(want[offset:], data)
		if !bytes.Equal(m.at(0, 2*size), want) {
			t.Fatalf("the content differs after write %d", i)
		}
	}
}
