package access

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// Values as RocketMQ 5.4.0 stores them.
const (
	javaUsers = `{"w":{"password":"hush","subjectType":1,"userStatus":1,"userType":2,"username":"w"}}`
	javaACLs  = `{"User:w":{"policies":[{"entries":[{"actions":[3],"decision":1,"resource":{"resourceName":"Orders","resourcePattern":2,"resourceType":4}}],"policyType":1}],"subject":{"subjectType":1,"username":"w"}}}`
)

func openStored(t *testing.T, users, acls string) (*Control, error) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, statefile.Users.Name), users)
	write(t, filepath.Join(dir, statefile.Policies.Name), acls)
	return Open(withRoot, Env{Dir: dir})
}

func TestUsersAreStoredAsInJavaAndPrivately(t *testing.T) {
	c, err := openStored(t, "\ufeff"+javaUsers, javaACLs)
	must(t, err)
	must(t, c.Prepare()) // adds root
	caller, err := c.Login("w", "hush", local)
	must(t, err)
	must(t, caller.Check(Topic("Orders", Pub)))
	if text, _ := os.ReadFile(filepath.Join(c.env.Dir, statefile.Policies.Name)); strings.Join(strings.Fields(string(text)), "") != string(javajson.AddChecksum([]byte(javaACLs))) {
		t.Errorf("written: %s", text)
	}
	if info, err := os.Stat(filepath.Join(c.env.Dir, statefile.Users.Name)); err != nil || info.Mode() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("%v, %v", info, err)
	}
}

func TestDamagedUsersStopTheStart(t *testing.T) {
	for _, tc := range [][3]string{
		{"", javaACLs, statefile.Users.Name}, {javaUsers[:22], javaACLs, statefile.Users.Name}, {strings.Replace(javaUsers, ":2", ":7", 1), javaACLs, "userType"},
		{javaUsers, "[]", statefile.Policies.Name}, {javaUsers, strings.Replace(javaACLs, "[3]", "[-1]", 1), "User:w"},
	} {
		if _, err := openStored(t, tc[0], tc[1]); !strings.Contains(fmt.Sprint(err), tc[2]) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", tc, err)
		}
	}
}

// After a crash at any write, the users are those before or after the change that ran.
func TestChangeOfUsersIsAtomic(t *testing.T) {
	plain, granted := newUser("ann", "first", normalUser), newUser("ann", "first", normalUser)
	granted.policies = policiesOf(t, "Custom Topic:T Pub Allow")
	states := []users{{}, {"ann": granted}, {}, {"ann": plain}, {"ann": granted}}
	open := func(fsys vfs.FS) *Control {
		c, err := Open(withRoot, Env{FS: fsys, Dir: "/config"})
		must(t, err)
		return c
	}
	for k, done := 0, 0; done < len(states)-1; k++ {
		mem := memfs.NewCrashable(1)
		fsys := faultfs.CrashAt(mem, k)
		c := open(fsys)
		for done = 0; done < len(states)-1 && c.saveUsers(states[done], states[done+1]) == nil && !fsys.Crashed(); {
			done++
		}
		got := open(mem.CrashClone(memfs.LoseUnsynced)).rules.Load().users
		if !reflect.DeepEqual(got, states[done]) && (!fsys.Crashed() || !reflect.DeepEqual(got, states[done+1])) {
			t.Fatalf("crash at write %d, after %d changes: %+v", k, done, got)
		}
	}
}

func TestReloadKeepsUsersWhoseFileHasGone(t *testing.T) {
	c, err := openStored(t, javaUsers, javaACLs)
	must(t, err)
	must(t, os.Remove(filepath.Join(c.env.Dir, statefile.Users.Name)))
	if err := c.Reload(); err == nil || !c.Stale() {
		t.Errorf("reload: %v", err)
	}
	_, err = c.Login("w", "hush", local)
	must(t, err)
}
