// Package objectstest has what objects.Store promises as a test for any store, and a store that
// counts calls and injects faults.
package objectstest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

// Run runs the conformance tests in virtual time. newStore returns an empty store for each.
func Run(t *testing.T, newStore func(t *testing.T) objects.Store) { run(t, synctest.Test, newStore) }

// RunInRealTime is Run for a real server, which rejects signatures that have a virtual time.
func RunInRealTime(t *testing.T, newStore func(t *testing.T) objects.Store) {
	run(t, func(t *testing.T, test func(*testing.T)) { test(t) }, newStore)
}

func run(t *testing.T, within func(*testing.T, func(*testing.T)), newStore func(t *testing.T) objects.Store) {
	for name, test := range map[string]func(*testing.T, objects.Store){
		"Create": testCreate, "Race": testRace, "Read": testRead, "List": testList, "Delete": testDelete,
		"Names": testNames, "Context": testContext,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			within(t, func(t *testing.T) { test(t, newStore(t)) })
		})
	}
}

// Names returns the names that List yields.
func Names(t testing.TB, s objects.Store, folder, after string) (names []string) {
	t.Helper()
	for info, err := range s.List(t.Context(), folder, after) {
		must(t, err)
		names = append(names, info.Name)
	}
	return names
}

// Walk returns the whole names of all objects in a folder and below it.
func Walk(t testing.TB, s objects.Store, folder string) (names []string) {
	t.Helper()
	for _, name := range Names(t, s, folder, "") {
		if strings.HasSuffix(name, "/") {
			names = append(names, Walk(t, s, folder+name)...)
		} else {
			names = append(names, folder+name)
		}
	}
	return names
}

// Errors makes each kind of call for name, which is a folder to List, and returns their errors.
func Errors(ctx context.Context, s objects.Store, name string) map[string]error {
	errs := map[string]error{"List": nil}
	for _, err := range s.List(ctx, name+"/", "") {
		errs["List"] = err
	}
	_, errs["Read"] = s.Read(ctx, name, 0, -1)
	errs["Create"] = s.Create(ctx, name, []byte("x"))
	errs["Delete"] = s.Delete(ctx, name)
	return errs
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantContent(t *testing.T, s objects.Store, name string, want []byte) {
	t.Helper()
	if got, err := s.Read(t.Context(), name, 0, -1); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes %.20q, %v; want %d bytes %.20q", name, len(got), got, err, len(want), want)
	}
}

func wantNames(t *testing.T, s objects.Store, folder, after string, want ...string) {
	t.Helper()
	if got := Names(t, s, folder, after); !slices.Equal(got, want) {
		t.Errorf("List(%q, %q) = %q, want %q", folder, after, got, want)
	}
}

func testCreate(t *testing.T, s objects.Store) {
	large := make([]byte, 1<<20+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	for name, data := range map[string][]byte{"empty": nil, "a/b/small": []byte("content"), "a/large": large} {
		must(t, s.Create(t.Context(), name, data))
		must(t, s.Create(t.Context(), name, data))
		others := [][]byte{append(bytes.Clone(data), 0)}
		if last := len(data) - 1; last >= 0 {
			others = append(others, nil, data[:last], append(bytes.Clone(data[:last]), ^data[last]))
		}
		for _, other := range others {
			if err := s.Create(t.Context(), name, other); !errors.Is(err, objects.ErrExists) || !strings.Contains(err.Error(), name) {
				t.Errorf("Create of %s with %d other bytes: %v, want ErrExists with the name", name, len(other), err)
			}
		}
		wantContent(t, s, name, data)
	}
}

func testRace(t *testing.T, s objects.Store) {
	content := func(writer int) []byte { return bytes.Repeat([]byte{byte(writer)}, 5000) }
	for round := range 2 {
		name := fmt.Sprintf("race/%d/x", round)
		errs := make([]error, 3)
		var wg sync.WaitGroup
		for writer := range errs {
			wg.Go(func() { errs[writer] = s.Create(t.Context(), name, content(writer)) })
		}
		wg.Wait()
		winner := slices.Index(errs, nil)
		for writer, err := range errs {
			if winner < 0 || writer != winner && !errors.Is(err, objects.ErrExists) {
				t.Fatalf("writers of one name got %v, want one nil and otherwise ErrExists", errs)
			}
		}
		wantContent(t, s, name, content(winner))
	}
}

func testRead(t *testing.T, s objects.Store) {
	must(t, s.Create(t.Context(), "f/digits", []byte("0123456789")))
	must(t, s.Create(t.Context(), "f/empty", nil))
	for _, c := range []struct {
		off, n int64
		want   string
	}{
		{0, -1, "0123456789"}, {4, -1, "456789"}, {0, 1, "0"}, {2, 3, "234"}, {9, 1, "9"}, {8, 5, "89"}, {0, 0, ""}, {3, 0, ""},
		{10, 1, ""}, {10, -1, ""}, {99, 5, ""}, {7, math.MaxInt64, "789"},
	} {
		if got, err := s.Read(t.Context(), "f/digits", c.off, c.n); err != nil || string(got) != c.want {
			t.Errorf("Read(%d, %d) = %q, %v; want %q", c.off, c.n, got, err, c.want)
		}
		if got, err := s.Read(t.Context(), "f/empty", c.off, c.n); err != nil || len(got) > 0 {
			t.Errorf("Read(%d, %d) of an empty object = %q, %v", c.off, c.n, got, err)
		}
	}
	if _, err := s.Read(t.Context(), "f/digits", -1, 1); err == nil {
		t.Error("a negative offset was accepted")
	}
	for _, name := range []string{"none", "f/none", "none/none", "f", "f/digits/below"} {
		for _, n := range []int64{-1, 0, 1} {
			if _, err := s.Read(t.Context(), name, 0, n); !errors.Is(err, objects.ErrNotFound) || !strings.Contains(err.Error(), name) {
				t.Errorf("Read(%q, 0, %d): %v, want ErrNotFound with the name", name, n, err)
			}
		}
	}
}

func testList(t *testing.T, s objects.Store) {
	wantNames(t, s, "", "")
	for _, name := range []string{"top", "f/b/1", "f/b/deep/2", "f/b-1", "f/b.x/1", "f/b0", "f/Z", "f/a", "f2/x"} {
		must(t, s.Create(t.Context(), name, []byte(name)))
	}
	wantNames(t, s, "", "", "f/", "f2/", "top")
	// A folder sorts with its "/", which comes after "-" and ".".
	all := []string{"Z", "a", "b-1", "b.x/", "b/", "b0"}
	wantNames(t, s, "f/", "", all...)
	for i, after := range all {
		wantNames(t, s, "f/", after, all[i+1:]...)
	}
	wantNames(t, s, "f/", "b", all[2:]...)
	wantNames(t, s, "none/", "")
	wantNames(t, s, "top/", "")
	for info, err := range s.List(t.Context(), "f/b/", "") {
		if want := (objects.Info{Name: "1", Size: 5}); err != nil || info != want {
			t.Errorf("the first entry is %+v, %v; want %+v", info, err, want)
		}
		break
	}
}

func testDelete(t *testing.T, s objects.Store) {
	must(t, s.Delete(t.Context(), "a/b/1"))
	must(t, s.Create(t.Context(), "a/b/1", []byte("old")))
	must(t, s.Create(t.Context(), "a/c/2", []byte("stays")))
	for _, name := range []string{"a/b/1", "a/b/1", "a/c", "a/c/2/below"} {
		must(t, s.Delete(t.Context(), name))
	}
	if _, err := s.Read(t.Context(), "a/b/1", 0, -1); !errors.Is(err, objects.ErrNotFound) {
		t.Errorf("Read after Delete: %v, want ErrNotFound", err)
	}
	wantContent(t, s, "a/c/2", []byte("stays"))
	wantNames(t, s, "a/", "", "c/")
	wantNames(t, s, "", "", "a/")
	must(t, s.Delete(t.Context(), "a/c/2"))
	wantNames(t, s, "", "")
	must(t, s.Create(t.Context(), "a/b/1", []byte("new")))
	wantContent(t, s, "a/b/1", []byte("new"))
}

func testNames(t *testing.T, s objects.Store) {
	for i, part := range []string{"aZ09._-=%+x", "%2F+%20", objects.Escape("%RETRY%Group|é/.."), strings.Repeat("n", objects.MaxPart)} {
		folder := fmt.Sprintf("%d/", i)
		must(t, s.Create(t.Context(), folder+part+"/"+part, []byte(part)))
		wantContent(t, s, folder+part+"/"+part, []byte(part))
		wantNames(t, s, folder, "", part+"/")
		wantNames(t, s, folder+part+"/", "", part)
		wantNames(t, s, folder+part+"/", part[:len(part)-1], part)
		wantNames(t, s, folder+part+"/", part)
	}
	for _, name := range []string{"", "/a", "a/", "a//b", "../a", "a/../b", ".a", "a b", `a\b`, "a?b", "é", strings.Repeat("n", objects.MaxPart+1)} {
		for call, err := range Errors(t.Context(), s, name) {
			if err == nil || errors.Is(err, objects.ErrNotFound) {
				t.Errorf("%s of the illegal name %q: %v", call, name, err)
			}
		}
	}
}

func testContext(t *testing.T, s objects.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for call, err := range Errors(ctx, s, "a") {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s with a context that has ended: %v", call, err)
		}
	}
}
