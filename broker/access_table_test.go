package broker

import (
	"compress/gzip"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// An accessLine is a set of rules, or a request with the answer of RocketMQ 4.9.4 or 5.4.0.
type accessLine struct {
	Kind, Set      string
	Files          map[string]string // written before the start or the request
	Config, Topics []string
	Users, ACLs    []json.RawMessage

	User, Secret, From, Request, Body, BodyHex, Note string
	Ext, Unsigned                                    map[string]string
	Result                                           struct {
		Code                int32
		Remark, Body, Start string
	}
	Ours string // the right answer, where RocketMQ's is a fault
}

func readAccessTable(t *testing.T) (sets [][]accessLine) {
	f, err := os.Open("testdata/access-table.ndjson.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for d := json.NewDecoder(z); d.More(); {
		var l accessLine
		if err := d.Decode(&l); err != nil {
			t.Fatal(err)
		}
		if l.Kind != "row" {
			sets = append(sets, nil)
		}
		sets[len(sets)-1] = append(sets[len(sets)-1], l)
	}
	return sets
}

func TestAccessTable(t *testing.T) {
	rows := 0
	for _, lines := range readAccessTable(t) {
		rows += len(lines) - 1
		t.Run(lines[0].Set, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playAccessSet(t, lines[0], lines[1:]) })
		})
	}
	if rows != 147 {
		t.Errorf("the table has %d rows", rows)
	}
}

func playAccessSet(t *testing.T, set accessLine, rows []accessLine) {
	home, cfg := t.TempDir(), NewConfig()
	writeBelow(t, home, set.Files)
	cfg.ClusterName, cfg.Access = "C1", AccessConfig{ACL: set.Kind == "acl", Home: home}
	for _, line := range set.Config {
		name, value, _ := strings.Cut(line, "=")
		if err := cfg.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
	if rows[0].Result.Start == "refused" || strings.HasPrefix(rows[0].Ours, "does not start") {
		entry := map[string]string{"white-bad1": "10.0.0.0/8", "white-bad2": "10.1.1.*;10.2.1.*", "short-secret": "adminuser"}[set.Set]
		_, err := newBroker(Options{Config: cfg, FS: memfs.New()})
		if text := fmt.Sprint(err); !strings.Contains(text, "plain_acl.yml") || !strings.Contains(text, entry) || strings.Contains(text, "abc123") {
			t.Errorf("start: %v; want the file and %s, and no secret", err, entry)
		}
		return
	}
	r := startRig(t, func(o *Options) { o.Config = cfg })
	set.prepare(r.signedPeer(r.b.credentials(), "127.0.0.1"))
	for i, row := range rows {
		if writeBelow(t, home, row.Files); strings.HasPrefix(row.Note, "7 s after") {
			time.Sleep(3 * time.Second) // virtual time, in which the changed files are reloaded
		}
		got, err := r.signedPeer(access.Credentials{}, row.From).Invoke(t.Context(), row.command(t))
		if err != nil {
			t.Fatal(err)
		}
		if r.dispatched(); !row.agrees(got) {
			t.Errorf("row %d, %s of %q (%s):\n got %v %s\nJava %+v, ours %q", i+1, row.Request, row.User, row.Note, got, got.Body, row.Result, row.Ours)
		}
	}
}

func (l *accessLine) prepare(admin *Peer) {
	for _, body := range append(l.Users, l.ACLs...) {
		var of struct{ Username, Subject string }
		if err := json.Unmarshal(body, &of); err != nil {
			admin.T.Fatal(err)
		}
		if of.Username != "" {
			admin.Answered(0, access.ReqCreateUser, string(body), "username", of.Username)
		} else {
			admin.Answered(0, access.ReqCreateACL, string(body), "subject", of.Subject)
		}
	}
	for _, topic := range l.Topics {
		admin.CreateTopic(topic, 4)
	}
}

func (l *accessLine) command(t *testing.T) *remoting.Command {
	cmd := remoting.NewRequest(0, nil)
	binary, err := hex.DecodeString(l.BodyHex)
	if _, scanErr := fmt.Sscan(l.Request, &cmd.Code); err != nil || scanErr != nil {
		t.Fatal(err, scanErr)
	}
	cmd.Body = append(binary, l.Body...)
	for name, value := range l.Ext {
		cmd.Ext.Set(name, value)
	}
	if cmd = (access.Credentials{AccessKey: l.User, SecretKey: l.Secret}).Sign(cmd); l.Secret == "" {
		cmd.Ext.Delete("Signature")
	}
	for name, value := range l.Unsigned {
		cmd.Ext.Set(name, value)
	}
	return cmd
}

func (l *accessLine) agrees(got *remoting.Command) bool {
	want := l.Result
	exception, isException := strings.CutPrefix(want.Remark, "org.apache.rocketmq.acl.common.AclException: ")
	switch {
	case l.Ours == "refused":
		return got.Code == denied && len(got.Body)+len(got.Ext) == 0
	case l.Ours == "allowed":
		return got.Code == 0 || got.Code == remoting.CodeQueryNotFound
	case l.Ours == "without the password":
		want.Body = strings.Replace(want.Body, `"password":"pw",`, "", 1)
	case strings.Contains(l.Request, "HEART_BEAT") && strings.Contains(want.Remark, "permission"):
		// Java rejects the producer too. Here only the consumer is left out, and asked for again.
		return got.Code == 0 && got.Ext.Value("IS_SUB_CHANGE") == "true"
	case isException: // the sentence, without Java's stack frame
		sentence, _, _ := strings.Cut(exception, ", org.apache")
		return got.Code == denied && got.Remark == sentence
	case want.Remark == "FOUND" && l.Ext["topic"] == "Bills": // Java had stored a batch without permission
		return got.Code == remoting.CodePullNotFound
	}
	if want.Code == denied || want.Code == remoting.CodeSystemError || want.Code > 200 {
		return got.Code == want.Code && got.Remark == want.Remark
	}
	body := strings.ReplaceAll(string(got.Body), `,"sourceIps":[]`, "") // Java omits it, at which its dashboard fails
	return got.Code == want.Code && (!strings.Contains(l.Request, "AUTH_") || body == want.Body)
}
