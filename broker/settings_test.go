package broker

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (r *rig) updateSettings(text string) {
	r.t.Helper()
	r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte(text))
}

// wantSettings checks that request 26 shows each line of text.
func (r *rig) wantSettings(text string) {
	r.t.Helper()
	shown := strings.Split(string(r.OK(remoting.ReqGetBrokerConfig, nil, nil).Body), "\n")
	for line := range strings.SplitSeq(text, "\n") {
		if !slices.Contains(shown, line) {
			r.t.Errorf("%s is not among %q", line, shown)
		}
	}
}

func brokerConf(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "broker.conf")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func loading(t *testing.T, file string) func(*Options) {
	return func(o *Options) {
		if _, err := o.Load(file); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSettingsInForceAreShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, loading(t, brokerConf(t, "fileReservedTime=48\ninitAuthenticationUser=hunter2\n")))
		r.wantSettings("fileReservedTime=48\ndeleteWhen=04\nmaxMessageSize=4194304\nmappedFileSizeConsumeQueue=20000\nstorePathRootDir=/store")
		// exportConfigs of mqadmin 4.9.4 fails when one of these is missing.
		for name := range strings.FieldsSeq(`brokerClusterName brokerId brokerName brokerRole fileReservedTime filterServerNums flushDiskType
		maxMessageSize messageDelayLevel msgTraceTopicName slaveReadEnable traceOn traceTopicEnable useTLS autoCreateTopicEnable autoCreateSubscriptionGroup`) {
			if r.b.Settings().Value(name) == "" {
				t.Errorf("%s is not shown", name)
			}
		}
		shown := string(r.OK(remoting.ReqGetBrokerConfig, nil, nil).Body)
		if strings.Contains(shown, "hunter2") {
			t.Error("a password of the file is shown")
		}
		loading(t, brokerConf(t, platform.Slashed(shown)))(new(Options)) // as in RocketMQ, the response escapes no backslash
	})
}

func TestSyncFlushAppliesToTheNextSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, asyncFlush, func(o *Options) {
			o.FS = memfs.NewCrashable(1)
			o.Store.FlushInterval, o.Store.CheckpointInterval, o.Store.SyncFlushTimeout = time.Hour, time.Hour, time.Hour
		})
		r.CreateTopic("T", 1)
		r.Send("T", 0, "before")
		r.updateSettings("flushDiskType=SYNC_FLUSH")
		r.Peer.Send("T", 0, "after")
		r.crash(memfs.LoseUnsynced)
		if got := r.Bodies("T", 0, 0); !slices.Equal(got, []string{"before", "after"}) {
			t.Errorf("after a power cut: %q", got)
		}
		r.wantSettings("flushDiskType=SYNC_FLUSH")
	})
}

func TestMaxMessageSizeBindsNewMessagesOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		large := strings.Repeat("x", 2000)
		r.Send("T", 0, large)
		r.updateSettings("maxMessageSize=1000")
		r.Refused(remoting.CodeMessageIllegal, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte(large))
		r.OK(remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "G", Offset: 0}, nil)
		r.updateSettings("maxMessageSize=2000")
		r.Send("T", 0, large)
	})
}

func TestChangedSettingsSurviveRestart(t *testing.T) {
	const changes = "brokerPermission=4\nautoCreateTopicEnable=false\nfileReservedTime=24\ndeleteWhen=02;14\ndiskMaxUsedSpaceRatio=60"
	for name, configure := range map[string]func(*Options){
		"with a file":    loading(t, brokerConf(t, "fileReservedTime=48\n")),
		"without a file": func(*Options) {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, configure)
				r.updateSettings(changes)
				for range 3 {
					r.wantSettings(changes)
					if got := r.b.Store().Tuning(); got.Reserved != 24*time.Hour || got.DeleteWhen != "02;14" || got.DiskMaxUsedPercent != 60 {
						t.Errorf("the store has %+v", got)
					}
					r.Refused(remoting.CodeNoPermission, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
					r.restart(func(o *Options) { o.Config, o.Store = NewConfig(), SmallStore() }, configure)
				}
				r.updateSettings("brokerPermission=6\nautoCreateTopicEnable=true")
				r.Send("T", 0, "m")
			})
		})
	}
}

func TestUnsavedSettingsDoNotApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(memfs.New())
		r := startRig(t, func(o *Options) { o.FS = fs })
		before := r.b.Settings()
		fs.Fail(faultfs.OpCreate, "changedSettings.json.tmp", syscall.ENOSPC)
		r.Refused(remoting.CodeSystemError, remoting.ReqUpdateBrokerConfig, nil, []byte("traceOn=false\nfileReservedTime=1"))
		if d := cmp.Diff(before, r.b.Settings()); d != "" {
			t.Error(d)
		}
	})
}

func TestBlackListOfTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, loading(t, brokerConf(t, "configBlackList=deleteWhen; fileReservedTime")))
		r.Refused(remoting.CodeNoPermission, remoting.ReqUpdateBrokerConfig, nil, []byte("fileReservedTime=1"))
		r.updateSettings("traceOn=false")
	})
}

// The spelling "maped" has no effect. A store keeps the sizes of its files.
func TestOldSpellingsAreNotUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := brokerConf(t, "mapedFileSizeCommitLog=1048576\nmapedFileSizeConsumeQueue=300000\n")
		var fresh Options
		notes, err := fresh.Load(file)
		if err != nil || fresh.Store.CommitLogFileSize+fresh.Store.ConsumeQueueFileSize != 0 ||
			!slices.Contains(notes, file+": not used here: mapedFileSizeCommitLog, mapedFileSizeConsumeQueue") {
			t.Fatalf("%q, %v, %+v", notes, err, fresh.Store)
		}
		r := startRig(t, func(o *Options) { o.Store.CommitLogFileSize, o.Store.ConsumeQueueFileSize = 1<<20, 300_000 })
		r.Send("T", 0, "old")
		r.restart(func(o *Options) { o.Store = fresh.Store })
		r.Send("T", 0, "new")
		if got := r.Bodies("T", 0, 0); !slices.Equal(got, []string{"old", "new"}) {
			t.Errorf("%q", got)
		}
		r.wantSettings("mappedFileSizeCommitLog=1048576\nmappedFileSizeConsumeQueue=300000\nmaxHashSlotNum=1000")
	})
}

func TestLoad(t *testing.T) {
	var o Options
	notes, err := o.Load(brokerConf(t, "storePathRootDir=/s\nflushDiskType=SYNC_FLUSH\ntraceOn=false\nbindAddress=127.0.0.7\ndeletWhen=05"))
	want := NewConfig()
	want.TraceOn, want.BindAddress, want.Advertise = false, "127.0.0.7", "127.0.0.7"
	if err != nil || o.Dir != "/s" || o.Store.Flush != store.FlushSync || !strings.Contains(strings.Join(notes, "\n"), "did you mean deleteWhen?") {
		t.Errorf("%q, %v, %+v", notes, err, o)
	}
	for _, bad := range []string{"indexRocksDBEnable=true", "brokerId=1", "deleteWhen=25", "brokerName="} {
		if _, err := o.Load(brokerConf(t, "traceOn=true\n"+bad)); err == nil {
			t.Errorf("%s was accepted", bad)
		}
	}
	if _, err := o.Load(brokerConf(t, "brokerName=存储")); err == nil || !strings.Contains(err.Error(), "Latin-1") {
		t.Errorf("a name in UTF-8: %v", err)
	}
	if d := diffConfig(want, o.Config); d != "" {
		t.Error(d)
	}
	if err := o.Set("maxMessageSize", "1KiB"); err != nil || o.Store.MaxMessageSize != 1024 || !slices.Equal(o.Overrides, []string{"maxMessageSize"}) {
		t.Errorf("Set: %v, %+v", err, o)
	}
}

// TestConfigRequests reads and updates settings over the wire.
func TestConfigRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		read := func() remoting.Fields {
			t.Helper()
			resp := r.OK(remoting.ReqGetBrokerConfig, nil, nil)
			props, err := remoting.ParseProperties(resp.Body)
			if err != nil || !strings.Contains(resp.Ext.Value("version"), "counter") {
				t.Fatal(err, resp.Ext)
			}
			return props
		}
		if got := read().Value("brokerName"); got != "broker-a" {
			t.Errorf("brokerName=%s", got)
		}
		for _, c := range []struct {
			name, text string
			code       int32
			remark     string
		}{
			{"live", "transactionCheckMax=3\nregionId = Here \n", 0, ""},
			{"of the store", "flushDelayOffsetInterval=9000\n", 0, ""},
			{"misspelt", "traceOn=false\nflushDiskTyp=SYNC_FLUSH", remoting.CodeInvalidParameter, "flushDiskTyp: unknown setting; did you mean flushDiskType?"},
			{"without effect", "sendMessageThreadPoolNums=8", remoting.CodeInvalidParameter, "sendMessageThreadPoolNums"},
			{"delay levels", "fileReservedTime=1\nmessageDelayLevel=1s", remoting.CodeNoPermission, "messageDelayLevel does not change"},
			{"decided by another", "enableLmq=true", remoting.CodeNoPermission, "enableLmq"},
			{"of the process", "metricsExporterType=PROM", remoting.CodeNoPermission, "metricsExporterType"},
			{"refused by the store", "traceOn=false\ndeleteWhen=25", remoting.CodeInvalidParameter, "deleteWhen=25"},
			{"variable", "regionId=${REGION}", remoting.CodeInvalidParameter, "regionId"},
			{"nothing", "", 0, ""},
			{"as it is", "brokerName=broker-a\nlistenPort=10911\nclusterTopicEnable=TRUE\n", 0, ""},
			{"at the start only", "brokerName=broker-b", remoting.CodeNoPermission, "takes effect at the start"},
			{"at the start only, queues", "defaultTopicQueueNums=3", remoting.CodeNoPermission, "takes effect at the start"},
			{"black list", "brokerConfigPath=/x", remoting.CodeNoPermission, "Can not update config in black list."},
			{"bad value", "transactionCheckMax=many", remoting.CodeInvalidParameter, "transactionCheckMax=many"},
			{"not supported", "indexRocksDBEnable=true", remoting.CodeInvalidParameter, "not supported"},
			{"all or nothing", "transactionCheckMax=7\nbrokerPermission=77", remoting.CodeInvalidParameter, "brokerPermission"},
			{"control characters", "regionId=a\\u0001b", remoting.CodeInvalidParameter, "control"},
		} {
			before := read()
			resp := r.Call(remoting.ReqUpdateBrokerConfig, nil, []byte(c.text))
			if d := cmp.Diff(before, read()); c.code != 0 && d != "" {
				t.Errorf("%s is refused, and changes %s", c.name, d)
			}
			if resp.Code != c.code || !strings.Contains(resp.Remark, c.remark) {
				t.Errorf("%s: %v", c.name, resp)
			}
		}
		got := read()
		if got.Value("transactionCheckMax") != "3" || got.Value("regionId") != "Here" {
			t.Errorf("transactionCheckMax=%s regionId=%q", got.Value("transactionCheckMax"), got.Value("regionId"))
		}
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("autoCreateTopicEnable=false"))
		r.Refused(remoting.CodeTopicNotExist, remoting.ReqSendMessageV2, SendHeader("New", 0), []byte("m"))
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("autoCreateTopicEnable=true"))
		r.Send("New", 0, "m")

		// Without the template there is nothing to switch on.
		r2 := startRig(t, func(o *Options) { o.Config.AutoCreateTopic = false })
		r2.Refused(remoting.CodeNoPermission, remoting.ReqUpdateBrokerConfig, nil, []byte("autoCreateTopicEnable=true"))
		r2.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("traceOn=false"))
	})
}
