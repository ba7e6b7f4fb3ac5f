package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A diary is a witness that writes down what it is told.
type diary struct {
	told    []string
	refusal error
}

func (d *diary) Read(int) { d.told = append(d.told, "read") }

func (d *diary) Skipped(r Range) error {
	d.told = append(d.told, fmt.Sprint(r))
	return d.refusal
}

func TestReplayerTellsEachOffsetOnce(t *testing.T) {
	// pulled is the response with the records of some offsets.
	pulled := func(queue int32, next int64, offsets ...message.QueueOffset) []byte {
		cmd := remoting.NewResponse(remoting.CodeSuccess, "")
		cmd.SetHeader(&remoting.PullMessageResponse{NextBeginOffset: next})
		for _, offset := range offsets {
			record, err := new(message.Encoder).Append(nil, &message.Message{Topic: "T", QueueID: queue, Body: []byte("body")})
			if err != nil {
				t.Fatal(err)
			}
			const posQueueOffset = 20
			binary.BigEndian.PutUint64(record[posQueueOffset:], uint64(offset))
			cmd.Body = append(cmd.Body, record...)
		}
		return frames(t, cmd)
	}
	for name, tt := range map[string]struct {
		response    []byte
		refusal     error
		told, fails string
		goesOn      bool
	}{
		"a part":                {response: pulled(3, 6, 4, 5), told: "read read", goesOn: true},
		"beyond the end":        {response: pulled(3, 10, 4, 5, 6, 7, 9), told: "read read read read"},
		"a hole":                {response: pulled(3, 8, 4, 6), told: "read {3 5 6} read {3 7 8}"},
		"moved beyond the end":  {response: pulled(3, 20), told: "{3 4 8}"},
		"a hole that is a loss": {response: pulled(3, 8, 5), refusal: errors.New("lost"), told: "{3 4 5}", fails: "lost"},
		"twice":                 {response: pulled(3, 8, 4, 4), told: "read", fails: "got offset 4 of queue 3"},
		"another queue":         {response: pulled(2, 8, 4), fails: "got offset 4 of queue 2"},
	} {
		d, n := &diary{refusal: tt.refusal}, int64(0)
		p := receiving(tt.response).Replayer([]Range{{3, 4, 8}}, 32, d).(*replayer)
		err := p.Receive(func([]byte) { n++ })
		if told := strings.Join(d.told, " "); told != tt.told || (err != nil) != (tt.fails != "") || !strings.Contains(fmt.Sprint(err), tt.fails) {
			t.Errorf("%s: told %q with %v, want %q with %q", name, told, err, tt.told, tt.fails)
		}
		if err == nil && (n != min(p.positions[0].Offset, 8)-4 || slices.Contains(p.idle, 0) != tt.goesOn) {
			t.Errorf("%s: %d messages up to offset %d, pulls next %v", name, n, p.positions[0].Offset, p.idle)
		}
	}
}
