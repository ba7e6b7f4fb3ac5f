package broker

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestReloadSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, disk := t.TempDir(), memfs.New()
		edit := func(lines string) {
			writeBelow(t, dir, map[string]string{"broker.conf": strings.ReplaceAll(lines, " ", "\n")})
		}
		start := func() *rig {
			return startRig(t, func(o *Options) {
				o.FS = disk
				if _, err := o.Load(filepath.Join(dir, "broker.conf")); err != nil || o.Set("regionId", "flag") != nil {
					t.Fatal(err)
				}
			})
		}
		edit("fileReservedTime=100 traceOn=false")
		r := start()
		expect := func(want string) {
			t.Helper()
			for pair := range strings.FieldsSeq(want) {
				if name, value, _ := strings.Cut(pair, "="); r.b.Settings().Value(name) != value {
					t.Errorf("%s=%s, want %s", name, r.b.Settings().Value(name), value)
				}
			}
		}
		reload := func(lines string, valid bool, want string) {
			t.Helper()
			edit(lines)
			if err := r.b.ReloadSettings(t.Context()); (err == nil) != valid {
				t.Errorf("%s: %v", lines, err)
			}
			expect(want)
		}
		for _, bad := range []string{"deleteWhen=25", "traceOn=yes", "listenPort=x", "storeType=defaultRocksDB", `x=\u12`} {
			reload("fileReservedTime=1 "+bad, false, "fileReservedTime=100 traceOn=false")
		}
		reload("flushDiskType=ASYNC_FLUSH regionId=file brokerName=later", true,
			"flushDiskType=ASYNC_FLUSH fileReservedTime=72 traceOn=true regionId=flag brokerName=broker-a")

		// An edit undoes a change that was written to the file.
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("flushDiskType=SYNC_FLUSH"))
		reload("flushDiskType=ASYNC_FLUSH", true, "flushDiskType=ASYNC_FLUSH")
		reload("", true, "flushDiskType=SYNC_FLUSH")

		// Changes kept beside the store last until their own line is edited, also over a restart.
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("regionId=asked\nfileReservedTime=200\ntransactionCheckMax=3"))
		const last = "regionId=asked fileReservedTime=200 transactionCheckMax=4"
		reload("transactionCheckMax=4", true, last)
		stopBroker(t, r.b)
		r = start()
		expect(last)
	})
}

func TestReloadKeepsAChangeThatIsLaterThanTheEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		edit := func(hours string) { writeBelow(t, dir, map[string]string{"broker.conf": "fileReservedTime=" + hours}) }
		edit("100")
		r := startRig(t, func(o *Options) {
			if _, err := o.Load(filepath.Join(dir, "broker.conf")); err != nil || o.Set("regionId", "flag") != nil {
				t.Fatal(err)
			}
		})
		reload := func(want string) {
			t.Helper()
			err := r.b.ReloadSettings(t.Context())
			if got := r.b.Settings().Value("fileReservedTime"); got != want || err != nil {
				t.Errorf("fileReservedTime=%s, %v; want %s", got, err, want)
			}
		}
		edit("1")
		// The override in the request sends all of it to changedSettings.json.
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("regionId=asked\nfileReservedTime=200"))
		reload("200")
		edit("100")
		reload("100")
	})
}
