package settings

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/store"
)

// samePaths compares paths of the system with those that a test has written with slashes.
func samePaths(got, want []string) bool {
	return slices.EqualFunc(got, want, func(g, w string) bool { return filepath.ToSlash(g) == w })
}

func TestVariablesInPaths(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	t.Setenv("USERPROFILE", "/home/u")
	t.Setenv("ROCKETMQ_HOME", "")
	t.Chdir(t.TempDir())
	must(t, os.MkdirAll("~/old/commitlog", 0o700))
	must(t, os.MkdirAll("${storePathRootDir}/oldlog/0", 0o700))
	for _, c := range []struct{ root, log, data, want string }{
		{"~/store", "${storePathRootDir}/commitlog", "", "/home/u/store/commitlog"},
		{"${user.home}/store", "~/store/log", "/copy", "/copy/log"},
		{"/s", "${storePathRootDir}/log", "/copy", "/copy/log"},
		{"${X}/s", "${X}/s/log", "/copy", "/copy/log"},
		{"/s", "~/log", "", "/home/u/log"},
		{"/s", "/PROGRA~1/c$/log", "", "/PROGRA~1/c$/log"},
		// Directories that exist under their literal names stay in use.
		{"~/old", "~/old/commitlog", "", "~/old/commitlog"},
		{"/s", "${storePathRootDir}/oldlog", "", "${storePathRootDir}/oldlog"},

		{"${ROCKETMQ_HOME}/store", "", "", "storePathRootDir=${ROCKETMQ_HOME}/store: ${ROCKETMQ_HOME} is not replaced"},
		{"$HOME/store", "", "", "storePathRootDir=$HOME/store: variables"},
		{"D:\rocketmq", "", "", `storePathRootDir="D:\rocketmq": the path has a control character`},
		{"~mq/store", "", "", "storePathRootDir=~mq/store: variables"},
		{"${storePathRootDir}/s", "", "", "storePathRootDir=${storePathRootDir}/s: variables"},
		{"/s", "%DATA%/log", "", "storePathCommitLog=%DATA%/log: variables"},
		{"/s", "/s/${brokerName}", "", "storePathCommitLog=/s/${brokerName}: ${brokerName} is not replaced"},
	} {
		src := given{RootDir: c.root, "storePathCommitLog": c.log}.source()
		var o store.Options
		root, err := src.RootDir()
		if dir := cmp.Or(c.data, root); dir != "" {
			err = src.Apply(Target{Store: &o}, dir)
		}
		if err != nil && !strings.HasPrefix(platform.Slashed(err.Error()), platform.Slashed(c.want)) || err == nil && !samePaths(o.CommitLogDirs, []string{c.want}) {
			t.Errorf("%+v: %q, %v", c, o.CommitLogDirs, err)
		}
		if notes := src.Notes(); err == nil && (len(notes) == 1) != strings.Contains(c.want, "old") {
			t.Errorf("%+v: notes %q", c, notes)
		}
	}
}

func TestSettingsPaths(t *testing.T) {
	wd, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name          string
		p             given
		dir           string
		log, readOnly []string // nil: rejected
	}{
		{"below the root", given{RootDir: "/var/store", "storePathCommitLog": "/var/store/commitlog"}, "/copy", []string{"/copy/commitlog"}, nil},
		{"several", given{RootDir: "/var/store/", "storePathCommitLog": "/var/store/a,/var/store/b", "readOnlyCommitLogStorePaths": "/var/store/c"}, "copy",
			[]string{"copy/a", "copy/b"}, []string{"copy/c"}},
		{"outside, same root", given{RootDir: "/var/store", "storePathCommitLog": "/mnt/log"}, "/var/store/", []string{"/mnt/log"}, nil},
		{"same root, relative", given{RootDir: filepath.Join(wd, "store"), "storePathCommitLog": "/mnt/log"}, "./store", []string{"/mnt/log"}, nil},
		{"outside, a copy", given{RootDir: "/var/store", "storePathCommitLog": "/mnt/log"}, "/copy", nil, nil},
		{"beside the root", given{RootDir: "/var/store", "storePathCommitLog": "/var/store2/log"}, "/copy", nil, nil},
		{"no root", given{"storePathCommitLog": "/mnt/log"}, "/copy", []string{"/mnt/log"}, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var o store.Options
			_, err := tc.p.apply(&o, tc.dir)
			if tc.log == nil {
				if err == nil {
					t.Errorf("accepted as %q", o.CommitLogDirs)
				}
				return
			}
			if err != nil || !samePaths(o.CommitLogDirs, tc.log) || !samePaths(o.ReadOnlyCommitLogDirs, tc.readOnly) {
				t.Errorf("got %q and %q, %v, want %q and %q", o.CommitLogDirs, o.ReadOnlyCommitLogDirs, err, tc.log, tc.readOnly)
			}
		})
	}
}
