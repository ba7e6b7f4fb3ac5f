package remotingapi_test

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// An exchange is a recorded request with our response to it.
type exchange struct {
	where     string
	req, resp *remoting.Command
}

// playClient sends the frames of a file in testdata/clients at their times and on their
// connections. It returns the requests that got a response.
func playClient(t *testing.T, r *rig, name string) (answered []exchange) {
	type key struct {
		conn   string
		opaque int32
	}
	var mu sync.Mutex
	open, conns, began := make(map[key]exchange), make(map[string]*rawClient), time.Now()
	read := func(conn string, c *rawClient) {
		for resp, err := ReadFrame(c.conn); err == nil; resp, err = ReadFrame(c.conn) {
			mu.Lock()
			if e, ok := open[key{conn, resp.Opaque}]; ok && resp.IsResponse() {
				e.resp = resp
				answered = append(answered, e)
				delete(open, key{conn, resp.Opaque})
			}
			mu.Unlock()
		}
	}
	for _, frame := range loadRecording(t, filepath.Join("testdata", "clients", name+".ndjson.gz")) {
		time.Sleep(time.Until(began.Add(time.Duration(frame.Ms) * time.Millisecond)))
		if conns[frame.Conn] == nil {
			conns[frame.Conn] = r.rawClient(t)
			go read(frame.Conn, conns[frame.Conn])
		}
		req := frame.command(t)
		if frame.Kind == "request" {
			mu.Lock()
			open[key{frame.Conn, req.Opaque}] = exchange{where: frame.where, req: req}
			mu.Unlock()
		}
		raw, err := hex.DecodeString(frame.Raw)
		if req.Code == remoting.ReqEndTransaction && r.movePosition(req) {
			raw, err = remoting.AppendFrame(nil, req)
		}
		if err == nil {
			_, err = conns[frame.Conn].conn.Write(raw)
		}
		if err != nil {
			t.Fatalf("%s: %v", frame.where, err)
		}
		synctest.Wait()
	}
	time.Sleep(time.Minute) // held pulls end
	mu.Lock()
	defer mu.Unlock()
	for _, e := range open {
		t.Errorf("%s: no response", e.where)
	}
	return answered
}

// movePosition makes a recorded request name the position that its half message has now, and reports whether
// that is another. The retries before it have grown by a property since the recording.
func (r *rig) movePosition(req *remoting.Command) bool {
	recorded, _ := strconv.ParseInt(req.Ext.Value("commitLogOffset"), 10, 64)
	now := message.PhysicalOffset(recorded)
	for at := message.PhysicalOffset(0); at < now; {
		m, err := r.b.Store.MessageAt(at)
		if err != nil {
			return false
		}
		now += message.PhysicalOffset(len(m.Properties) - len(m.Properties.Delete(letterwire.PropFailure)))
		at += message.PhysicalOffset(m.StoreSize)
	}
	req.Ext.Set("commitLogOffset", fmt.Sprint(int64(now)))
	return int64(now) != recorded
}

func TestRecordedEMQXClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("ns%Keyed", 8)
		for _, e := range playClient(t, r, "emqx-0.7.1") {
			if err := e.resp.Err(); err != nil {
				t.Errorf("%s: %v", e.where, err)
			}
		}
		want := map[string][]string{"Sync": {"single", "", "one", "two", ""}, "ns%Keyed": {"k1", "k2", "k3"}}
		for i := range 100 {
			want["Async"] = append(want["Async"], fmt.Sprint("m", i+1))
		}
		for topic, bodies := range want {
			var got []string
			for queue := range int32(8) {
				got = append(got, r.Bodies(topic, queue, 0)...)
			}
			slices.Sort(got)
			if slices.Sort(bodies); !slices.Equal(got, bodies) {
				t.Errorf("%s has %q, want %q", topic, got, bodies)
			}
		}
	})
}

func TestRecordedNewLifeClient(t *testing.T) {
	const basic = "sync async oneway one two compressed delayed"
	for name, want := range map[string]map[string]string{
		"newlife-3.1": {
			"Basic": basic, "Tags": "a c", "Sql": "n1 n2", "Bc": "a", "Ord": "a b", "%RETRY%G_Back": "a", "Tx2": "commit", "Pull": "a b", "Req": "ping",
		},
		"newlife-3.1-binary-signed": {"Basic": basic, "Tags": "a c", "Ord": "a b", "Tx2": "commit", "Pull": "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pulled := make(map[string][]string)
				joined := make(map[string]bool)
				// The recorded requests name positions in a log whose records had no property CRC.
				r := startRig(t, func(o *broker.Options) { o.Store.NoPropertyCRC = true })
				for _, e := range playClient(t, r, name) {
					switch code := e.req.Code; {
					case code == remoting.ReqGetConsumerListByGroup: // the client also asks before its first heartbeat
						joined[e.req.Ext.Value("consumerGroup")] = e.resp.Err() == nil
					case code == remoting.ReqViewMessageByID: // the client sends an id in the place of the offset
					case code == remoting.ReqPullMessage && e.resp.Code == remoting.CodePullNotFound:
					case e.resp.Err() != nil:
						t.Errorf("%s: %s: %v", e.where, remoting.RequestName(code), e.resp.Err())
					case code == remoting.ReqPullMessage:
						topic := e.req.Ext.Value("topic")
						for _, m := range Records(t, e.resp.Body) {
							if m.SysFlag&message.Compressed != 0 {
								m.Body = []byte("compressed")
							}
							pulled[topic] = append(pulled[topic], string(m.Body))
						}
					}
				}
				if !joined["G_Basic"] {
					t.Error("the consumer is no member of its group")
				}
				for topic, bodies := range want {
					if got := strings.Join(pulled[topic], " "); got != bodies {
						t.Errorf("pulled %q from %s, want %q", got, topic, bodies)
					}
				}
			})
		})
	}
}
