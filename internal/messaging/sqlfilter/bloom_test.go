package sqlfilter

import (
	"math"
	"slices"
	"testing"
)

func defaultBloom(t testing.TB) Bloom {
	t.Helper()
	b, err := NewBloom(DefaultErrorRate, DefaultExpectedGroups)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestBloomSizes: sizes are upstream's.
func TestBloomSizes(t *testing.T) {
	for _, tt := range []struct{ rate, groups, bits, hashes int }{
		{20, 32, 112, 3}, {10, 128, 616, 4}, {1, 1, 16, 7}, {50, 1, 8, 1}, {25, 32, 96, 2}, {99, 1, 8, 1}, {1, 1000, 9592, 7},
	} {
		b, err := NewBloom(tt.rate, tt.groups)
		if err != nil {
			t.Fatal(err)
		}
		if b.Bits() != tt.bits || b.Hashes() != tt.hashes {
			t.Errorf("rate %d, %d groups: %d bits, %d hashes; want %d, %d", tt.rate, tt.groups, b.Bits(), b.Hashes(), tt.bits, tt.hashes)
		}
	}
	for _, tt := range []struct{ rate, groups int }{{0, 32}, {100, 32}, {-1, 32}, {20, 0}, {20, -1}, {1, 30000}, {1, math.MaxInt}} {
		if b, err := NewBloom(tt.rate, tt.groups); err == nil {
			t.Errorf("rate %d, %d groups: %+v", tt.rate, tt.groups, b)
		}
	}
}

func TestBloomPositions(t *testing.T) {
	b := defaultBloom(t)
	for _, tt := range []struct {
		group, topic string
		want         []int
	}{
		{"g1", "Orders", []int{55, 9, 75}},
		{"GID_消费者", "T_订单", []int{56, 16, 88}},
		{"", "", []int{3, 62, 22}},
	} {
		if got := b.Positions(tt.group, tt.topic); !slices.Equal(got, tt.want) {
			t.Errorf("%s#%s: %v, want %v", tt.group, tt.topic, got, tt.want)
		}
	}
}

func TestMurmur3(t *testing.T) {
	for _, tt := range []struct {
		text string
		want uint64
	}{
		{"", 0},
		{"g1#Orders", 0x21fce8a21156f175}, // little-endian 75f15611a2e8fc21
		{"hello", 0xcbd8a7b341bd9b02},
		{"The quick brown fox jumps over the lazy dog", 0xe34bbc7bbc071b6c},
	} {
		if got := murmur3([]byte(tt.text)); got != tt.want {
			t.Errorf("%q: %#x, want %#x", tt.text, got, tt.want)
		}
	}
}

func TestBloomValid(t *testing.T) {
	b := defaultBloom(t)
	for _, tt := range []struct {
		name      string
		bits      int
		positions []int
		want      bool
	}{
		{"fits", 112, []int{0, 111, 55}, true},
		{"other size", 104, []int{0, 1, 2}, false},
		{"other number of positions", 112, []int{0, 1}, false},
		{"out of range", 112, []int{0, 1, 112}, false},
		{"negative", 112, []int{0, 1, -1}, false},
		{"nothing", 0, nil, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := b.Valid(tt.bits, tt.positions); got != tt.want {
				t.Errorf("%t, want %t", got, tt.want)
			}
		})
	}
}
