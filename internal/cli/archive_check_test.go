package cli

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/s3/s3test"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// checkLocation runs archive check, and returns the steps that have not passed, with their details.
func (b *bench) checkLocation(code int, location string) (steps, details string) {
	b.t.Helper()
	out := b.must(code, "archive", "check", location, "--json")
	for _, s := range jsonLines[struct {
		trialStepJSON
		Location         string
		Usable           bool
		Errors, Warnings int
	}](b.t, out) {
		if s.Type == "step" && s.Outcome != "ok" {
			steps, details = steps+fmt.Sprint(s.Step, ":", s.Outcome, " "), details+s.Detail+"\n"
		}
		if s.Type == "summary" && s.Usable != (code == exitOK) {
			b.t.Errorf("the summary contradicts the exit code %d: %s", code, out)
		}
	}
	return strings.TrimSpace(steps), details
}

func TestArchiveCheckOfBuckets(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	s3test.Setenv(t)
	type front func(s *s3test.Server, w http.ResponseWriter, r *http.Request)
	deny := func(which func(*http.Request) bool) front {
		return func(s *s3test.Server, w http.ResponseWriter, r *http.Request) {
			if which(r) {
				s3test.Refuse(403, "AccessDenied")(w, r)
			} else {
				s.ServeHTTP(w, r)
			}
		}
	}
	// listsLate lists nothing for the first three seconds.
	listsLate := func() front {
		var first time.Time
		return func(s *s3test.Server, w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("delimiter") {
				if first.IsZero() {
					first = time.Now()
				}
				if time.Since(first) < 3*time.Second {
					s = s3test.New(s3test.COS)
				}
			}
			s.ServeHTTP(w, r)
		}
	}
	for name, c := range map[string]struct {
		dialect       s3test.Dialect
		versioning    bool
		front         front
		code          int
		steps, detail string
		leaves        bool
	}{
		"amazon": {dialect: s3test.Amazon}, "oss": {dialect: s3test.OSS}, "cos": {dialect: s3test.COS}, "obs": {dialect: s3test.OBS}, "google": {dialect: s3test.Google},
		"versioning":     {dialect: s3test.Amazon, versioning: true, steps: "versioning:warning", detail: "lifecycle rule"},
		"oss versioning": {dialect: s3test.OSS, versioning: true, code: exitFound, steps: "create:failed versioning:warning", detail: "never had versioning"},
		"versions cannot be deleted": {
			dialect: s3test.Amazon, versioning: true, front: deny(func(r *http.Request) bool { return r.URL.Query().Has("versionId") }),
			steps: "versioning:warning cleanup:warning", detail: "s3:DeleteObjectVersion", leaves: true,
		},
		"no right to delete": {
			dialect: s3test.Amazon, front: deny(func(r *http.Request) bool { return r.Method == http.MethodDelete }),
			code: exitFound, steps: "delete:failed cleanup:failed", detail: "left below p/.gantry-check-", leaves: true,
		},
		"no right at all": {dialect: s3test.Amazon, front: deny(func(*http.Request) bool { return true }), code: exitFailed, steps: "create:failed", detail: "credentials"},
		"no response": {
			dialect: s3test.Amazon, front: func(*s3test.Server, http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) },
			code: exitFailed, steps: "create:failed", detail: "not done within 15s",
		},
		"the condition is not atomic": {dialect: s3test.Amazon, front: func(s *s3test.Server, w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "race") {
				r.Header.Del("If-None-Match")
			}
			s.ServeHTTP(w, r)
		}, code: exitFound, steps: "race:failed", detail: "3 of 3"},
		"a wrong range": {dialect: s3test.Amazon, front: func(s *s3test.Server, w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Range", strings.Replace(r.Header.Get("Range"), "=2-", "=3-", 1))
			s.ServeHTTP(w, r)
		}, code: exitFound, steps: "range:failed", detail: "for the offset 2"},
		"late listings": {dialect: s3test.COS, front: listsLate(), steps: "list:warning", detail: "only after about 3s"},
		"a listing skips": {dialect: s3test.Amazon, front: func(s *s3test.Server, w http.ResponseWriter, r *http.Request) {
			r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "continuation-token=10", "continuation-token=11", 1)
			s.ServeHTTP(w, r)
		}, code: exitFound, steps: "list:failed", detail: "instead of"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, s := newBench(t), s3test.New(c.dialect)
				s.Versioning, s.Objects["p/other"] = c.versioning, nil
				var handler http.Handler = s
				if c.front != nil {
					handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { c.front(s, w, r) })
				}
				b.network = s3test.Serve(t, handler)
				began := time.Now()
				if steps, details := b.checkLocation(c.code, s.URL()); steps != c.steps || !strings.Contains(details, c.detail) || time.Since(began) > 15*time.Second {
					t.Errorf("after %v: %s\n%swant %q with %q", time.Since(began), steps, details, c.steps, c.detail)
				}
				if _, kept := s.Objects["p/other"]; !kept || (len(s.Objects)+len(s.Versions) > 1) != c.leaves {
					t.Errorf("the bucket has %q and the versions %v", s.Objects, s.Versions)
				}
				time.Sleep(time.Minute) // handlers end
			})
		})
	}
}

func TestArchiveCheckOfDirectories(t *testing.T) {
	b := newArchiveBench(t)
	entries := func() (names []string) {
		for _, dir := range []string{"/", "/s", "/s/archive"} {
			list, err := b.fs.List(dir)
			b.check(err)
			for _, e := range list {
				names = append(names, e.Name)
			}
		}
		return names
	}
	before := entries()
	for location, says := range map[string]string{"/s": "OK: /s/archive can hold", "/s/archive": "OK: /s/archive can hold", "/new/archive": "does not exist yet"} {
		if got := b.run("archive", "check", location); got.code != exitOK || !platform.Contains(got.stdout+got.stderr, says) {
			t.Errorf("%s: %+v, want %q", location, got, says)
		}
	}
	b.must(exitFailed, "archive", "check", "/s/checkpoint")
	b.must(exitUsage, "archive", "check", "gs://bucket")
	b.must(exitUsage, "archive", "check", "/s", "--timeout", "0")
	disk := faultfs.New(b.fs)
	disk.Fail(faultfs.OpRename, "", syscall.EPERM) // a share without hard links
	b.fs = disk
	if steps, _ := b.checkLocation(exitFailed, "/s/archive"); steps != "create:failed" {
		t.Errorf("got %s", steps)
	}
	if after := entries(); !slices.Equal(after, before) {
		t.Errorf("the directories have %q, and had %q", after, before)
	}
}

func TestPruneFreesNothingUnderVersioning(t *testing.T) {
	s3test.Setenv(t)
	for _, versioning := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, s := newBench(t), s3test.New(s3test.Amazon)
			s.Versioning, b.network = versioning, s3test.Serve(t, s)
			for range 2 {
				b.must(exitOK, append([]string{"store", "put", "/s", "Orders", "--body", "x"}, smallSizes...)...)
				b.must(exitOK, "store", "backup", "/s", "--out", s.URL())
			}
			prune := []string{"store", "backups", "prune", s.URL(), "--keep", "1"}
			if out := b.must(exitOK, append(prune, "--dry-run")...); strings.Contains(out, "no space is freed") != versioning {
				t.Errorf("versioning %v: %s", versioning, out)
			}
			got := jsonLines[pruneJSON](t, b.must(exitOK, append(prune, "--json")...))[0]
			if got.Bytes == 0 || got.Versioned != versioning || (got.Freed == 0) != versioning {
				t.Errorf("versioning %v: %+v", versioning, got)
			}
		})
	}
}
