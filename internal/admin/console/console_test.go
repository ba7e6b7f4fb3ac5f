package console

import (
	"context"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A rig is a console on a broker, and an administrator who prepares and checks it.
type rig struct {
	*Console
	t      testing.TB
	pair   admintest.Pair
	client *client.Client
	admin  *admin.Admin
	header http.Header // of each request
	added  *sync.Map   // the addresses of further brokers
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newRig(t testing.TB, opts Options, settings ...string) *rig {
	pair := admintest.StartPair(t, append(settings, "messageDelayLevel=1h")...)
	opts.TraceTopic = metadata.TraceTopic
	opts.Client.Network, opts.Client.NameServers, opts.Client.Timeout = pair.Network, []string{pair.NameServer}, time.Minute
	added := new(sync.Map)
	opts.Client.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if _, ok := added.Load(addr); !ok && addr != pair.NameServer && addr != pair.Addr {
			panic("the console dials " + addr)
		}
		return pair.Network.Dial(ctx, network, addr)
	}
	r := &rig{Console: must(New(opts)), t: t, pair: pair, client: must(client.New(opts.Client)), header: http.Header{}, added: added}
	r.memberPatience = time.Minute
	r.Close() // tests write the history themselves
	r.history.samples, r.history.brokers, r.history.err = nil, nil, nil
	r.admin = admin.New(r.client)
	t.Cleanup(func() { r.client.Close() })
	return r
}

func (r *rig) addBroker(name string, settings ...string) (addr string) {
	addr = r.pair.StartBroker(r.t, name, settings...).Addr()
	r.added.Store(addr, true)
	return addr
}

// cutOff makes a server unreachable for the console.
func (r *rig) cutOff(server string) {
	dial := r.opts.Client.Dial
	r.opts.Client.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == server {
			return nil, net.ErrClosed
		}
		return dial(ctx, network, addr)
	}
}

func (r *rig) call(code int32, h remoting.Header, body []byte) {
	must(r.admin.Call(context.Background(), r.pair.Addr, code, h, body))
}

func (r *rig) topic(name string) {
	r.call(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: remoting.FilterTypeSingle,
	}, nil)
}

// orders makes the topic Orders with one queue, and the group billing at its start.
func (r *rig) orders() *rig {
	r.topic("Orders")
	r.call(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"billing"}`))
	r.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "billing", Topic: "Orders"}, nil)
	return r
}

// logEnd waits until all messages can be read, and returns the end of the log.
func (r *rig) logEnd() message.PhysicalOffset {
	must(0, r.pair.Broker.Store().WaitDispatched(context.Background()))
	_, end := r.pair.Broker.Store().Range()
	return end
}

func (r *rig) send(body string, props ...string) client.SendResult {
	defer r.logEnd()
	return must(sending.Send(context.Background(), r.admin, &message.Message{Topic: "Orders", Body: []byte(body), Properties: message.NewProperties(props...)}))
}

// giveUp makes a message a dead letter of billing.
func (r *rig) giveUp(sent client.SendResult) {
	_, at, _ := message.ParseOffsetID(sent.OffsetMsgID)
	r.call(remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "billing", Offset: int64(at), DelayLevel: -1}, nil)
	r.logEnd()
}

// busy is orders with a message, a dead letter, a consumer and a producer.
func (r *rig) busy() *rig {
	r.orders()
	r.send("one", "TAGS", "paid")
	r.giveUp(r.send("two", "TAGS", "paid"))
	r.call(remoting.ReqHeartBeat, nil, []byte(`{"clientID":"host@7","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY",
		"messageModel":"CLUSTERING","subscriptionDataSet":[{"topic":"Orders","subString":"paid"}]}],"producerDataSet":[{"groupName":"shop"}]}`))
	return r
}

type page struct {
	*httptest.ResponseRecorder
	r    *rig
	path string
}

func (r *rig) do(method, path, form string) page {
	req := httptest.NewRequest(method, "http://localhost/", strings.NewReader(form))
	req.URL.Path, req.URL.RawQuery, _ = strings.Cut("/"+strings.TrimPrefix(path, "./"), "?")
	req.Header = r.header.Clone()
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if host := r.header.Get("Host"); host != "" {
		req.Host = host
	}
	p := page{httptest.NewRecorder(), r, path}
	r.ServeHTTP(p, req)
	return p
}

func (r *rig) get(path string) page { return r.do(http.MethodGet, path, "") }

// submit posts the hidden fields of the page, and more.
func (p page) submit(action, more string) page {
	for _, field := range p.all(`type="hidden" name="(\w+" value="[^"]*)"`) {
		name, value, _ := strings.Cut(field, `" value="`)
		more += "&" + name + "=" + url.QueryEscape(value)
	}
	return p.r.do(http.MethodPost, action, more)
}

// all returns the first group of each match in the page's source.
func (p page) all(pattern string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(p.Body.String(), -1) {
		found = append(found, html.UnescapeString(m[1]))
	}
	return found
}

var tags = regexp.MustCompile(`(\s|<[^>]*>)+`)

// want checks the status and that the page shows some texts, or lacks those with "!".
func (p page) want(status int, texts ...string) page {
	p.r.t.Helper()
	shown := html.UnescapeString(tags.ReplaceAllString(p.Body.String(), " "))
	if p.Code != status {
		p.r.t.Errorf("%s: status %d, want %d: %s", p.path, p.Code, status, shown)
	}
	for _, text := range texts {
		if part, absent := strings.CutPrefix(text, "!"); strings.Contains(shown, part) == absent {
			p.r.t.Errorf("%s: want %q: %s", p.path, text, shown)
		}
	}
	return p
}

// crawl returns all pages that links lead to.
func (r *rig) crawl() (pages []page) {
	seen := map[string]bool{"metrics": true, "healthz": true, "readyz": true}
	for links := []string{"./"}; len(links) > 0; links = links[1:] {
		if !seen[links[0]] && !strings.HasPrefix(links[0], "sign-out") {
			p := r.get(links[0]).want(200, "!incomplete")
			seen[links[0]], pages, links = true, append(pages, p), append(links, p.all(`href="([^"?#][^"]*)"`)...)
		}
	}
	return pages
}

func TestEmptyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		for path, text := range map[string]string{
			"": "no topic yet", "topics": "No topics yet", "groups": "No consumer groups", "clients": "No client", "messages": "Name a topic",
			"dead-letters": "No dead letters", "group?name=g": "does not exist",
			"topics?q=x": "Nothing matches", "topics?all=on": "TBW102", "users": "without users", "messages?key=k": "No message has",
		} {
			r.get(path).want(200, text, "!incomplete")
		}
	})
}

func TestPagesShowTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{})
		synctest.Wait() // the broker's first sample of its rates comes before the sends
		r.busy()
		r.get("").want(200, "Topics 1 Groups 1 Lag in messages 2 Dead letters 1", "billing 1 online Orders 2", r.pair.Addr)
		r.get("topics").want(200, " 1 0 2 ", "!%DLQ%")
		r.get("topic?name=Orders").want(200, "Messages 2", "billing 1 online")
		r.get("groups?q=order").want(200, "billing")
		r.get("group?name=billing").want(200, "Orders paid 2", "host@7 does not respond push consumer")
		r.get("clients?q=SHOP").want(200, "host@7 producer shop", "!billing")
		r.get("dead-letters").want(200, "billing 1")

		r.cutOff(r.pair.Addr)
		r.get("").want(200, "incomplete", "no figures", "!no topic yet")
		r.cutOff(r.pair.NameServer)
		for _, path := range []string{"", "topics", "groups", "clients", "dead-letters", "messages?topic=Orders", "group?name=billing"} {
			r.get(path).want(502, r.pair.NameServer, "!No ")
		}
	})
}

// actions are the addresses that take a form.
var actions = strings.Fields("send reset skip restart-queues resend redeliver confirm topic-settings delete-topic group-settings delete-group broker-setting switch user-settings delete-user policy delete-policy")

const markup = `"'></textarea></pre></title><script>alert(1)</script>`

// hasForeignScript reports whether the page has any script but that of the live tail.
func (p page) hasForeignScript() bool {
	return len(p.all(`(<script)`)) > len(p.all(`(<script) type="module" src="static/tail.js" nonce="\w+"></script>`))
}

func TestUsersTextStaysText(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send(markup, "KEYS", markup, "TAGS", markup, "UNIQ_KEY", markup, markup, markup))
		r.call(remoting.ReqHeartBeat, nil, fmt.Appendf(nil, `{"clientID":%q,"producerDataSet":[{"groupName":"shop"}]}`, markup))
		form := strings.ReplaceAll("topic=Orders&tag=X&keys=X&body=X", "X", url.QueryEscape(markup))
		escaped, saved := 0, 0
		for _, p := range append(r.crawl(), r.get("send").submit("send", form), r.get("send").submit("send", form+"&properties=bad")) {
			switch h, source := p.Header(), p.Body.String(); {
			case !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") || h.Get("X-Content-Type-Options") != "nosniff":
				t.Errorf("%s: header %v", p.path, h)
			case strings.HasPrefix(h.Get("Content-Disposition"), "attachment") && !strings.Contains(fmt.Sprint(h), "html"):
				saved++
			case p.hasForeignScript():
				t.Errorf("%s: %s", p.path, source)
			case strings.Contains(source, "&lt;script"):
				escaped++
			}
		}
		if escaped < 7 || saved != 4 {
			t.Errorf("the text was on %d pages and in %d files", escaped, saved)
		}
	})
}

var badAddresses = []struct {
	path   string
	status int
	text   string
}{
	{"nothing", 404, "no such page"},
	{"topic", 400, `"name" is missing`},
	{"topic?name=None", 404, "does not exist"},
	{"topic?name=%DLQ%g", 400, "%25"},
	{"topics?page=-1", 400, "page:"},
	{"?minutes=1e9", 400, "minutes:"},
	{"messages?topic=Orders&from=soon", 400, "is not a time"},
	{"messages?topic=Orders&from=now&to=-1h", 400, "is after"},
	{"messages?topic=Orders&at=5&skip=999999", 400, "skip:"},
	{"messages?topic=Orders&broker=b&queue=9&offset=3", 404, "Queue 9"},
	{"message?id=7F000001000000010000000000000000", 404, "no registered broker"},
	{"topic?name=Orders&tag=a||", 400, "tag:"},
	{"topic?name=Orders&cursor=x", 400, "cursor"},
	{"topic?name=Orders&text=%ff", 400, "UTF-8"},
	{"tail?topic=Orders&property==x", 400, "property:"},
	{"tail?topic=Orders" + strings.Repeat("&property=a", 33), 400, "up to 32"},
	{"messages?topic=Orders&key=k&tag=a", 400, "Leave out the key"},
	{"body?topic=Orders&id=x", 404, "no message"},
	{"export?group=billing&format=xls", 400, "neither"},
	{"export?group=billing&format=csv", 404, "does not exist"},
}

func TestBadAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for _, tc := range badAddresses {
			r.get(tc.path).want(tc.status, tc.text)
		}
	})
}

// FuzzParameters checks that no parameter breaks a page or becomes markup.
func FuzzParameters(f *testing.F) {
	r := newRig(f, Options{})
	r.cutOff(r.pair.NameServer) // no input waits for a server, since this rig is outside a bubble
	form := r.get("send")
	f.Add(strings.ReplaceAll("name=X&q=X&topic=X&group=X&key=X&id=X&from=X&time=X&to=time&body=X&tag=X&property=X&text=X&cursor=X&after=X", "X", url.QueryEscape(markup)))
	f.Add("topic=Orders&group=billing&all=1&to=end&body=x&properties=a%3Db&page=9&queue=b/0&offset=1&like=b&key=k&at=5&skip=2")
	f.Fuzz(func(t *testing.T, query string) {
		pages := []page{}
		for _, action := range actions {
			pages = append(pages, form.submit(action, query))
		}
		for path := range strings.FieldsSeq("./ topics topic groups group clients messages tail message body dead-letters export send reset " +
			"brokers broker users user topic-settings group-settings broker-setting user-settings policy") {
			pages = append(pages, r.get(path+"?"+query))
		}
		for _, p := range pages {
			if p.Code == 500 || p.hasForeignScript() {
				t.Errorf("%s: %d %s", p.path, p.Code, p.Body)
			}
		}
	})
}
