package wire

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A sender writes the requests of RocketMQ's Java client. Each message has a tag, two
// keys and a unique key.
type sender struct {
	Remoting
	queues []int32
	body   []byte
	run    uint64 // begins each unique key
	names  []byte // the fields of the header before the queue
}

// Producer returns a producer that sends body to the queues in turn.
func (c Remoting) Producer(queues []int32, body []byte) Producer {
	names := jsonscan.AppendQuoted([]byte(`,"extFields":{"a":`), c.Group)
	names = jsonscan.AppendQuoted(append(names, `,"b":`...), c.Topic)
	return &sender{c, queues, body, rand.Uint64(), append(names, `,"c":"TBW102","d":"4","e":"`...)}
}

func (p *sender) Append(dst []byte, s Send) []byte {
	start, code, batch := len(dst), remoting.ReqSendMessageV2, s.Count > 1
	if batch {
		code = remoting.ReqSendBatchMessage
	}
	dst = strconv.AppendInt(append(dst, "\x00\x00\x00\x00\x00\x00\x00\x00"+`{"code":`...), int64(code), 10)
	dst = strconv.AppendInt(append(dst, p.names...), int64(p.queues[s.Queue%len(p.queues)]), 10)
	dst = strconv.AppendInt(append(dst, `","f":"0","g":"`...), time.Now().UnixMilli(), 10)
	dst = append(dst, `","h":"0","i":"`...)
	if batch {
		dst = append(dst, `WAIT\u0001true\u0002`...)
	} else {
		dst = p.appendProperties(dst, s.First, `\u0001`, `\u0002`)
		if s.Delay > 0 {
			dst = strconv.AppendInt(append(dst, message.PropTimerDelayMS+`\u0001`...), s.Delay.Milliseconds(), 10)
			dst = append(dst, `\u0002`...)
		}
	}
	dst = strconv.AppendBool(append(dst, `","j":"0","k":"false","m":"`...), batch)
	dst = strconv.AppendInt(append(dst, `"},"flag":0,"language":"JAVA","opaque":`...), int64(s.ID), 10)
	dst = strconv.AppendInt(append(dst, `,"serializeTypeCurrentRPC":"JSON","version":`...), int64(remoting.CurrentVersion), 10)
	dst = append(dst, '}')
	binary.BigEndian.PutUint32(dst[start+4:], uint32(len(dst)-start-8))
	if batch {
		for i := range s.Count {
			dst = p.appendItem(dst, s.First+i, s.Stamp)
		}
	} else {
		dst = AppendBody(dst, p.body, s.Stamp)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return p.signed(dst, start)
}

// appendItem appends message i as a part of a batch; see message.BatchItem.
func (p *sender) appendItem(dst []byte, i int, stamp int64) []byte {
	start := len(dst)
	var sizeToFlag [16]byte
	dst = binary.BigEndian.AppendUint32(append(dst, sizeToFlag[:]...), uint32(len(p.body)))
	dst = append(AppendBody(dst, p.body, stamp), 0, 0)
	properties := len(dst)
	dst = p.appendProperties(dst, i, "\x01", "\x02")
	binary.BigEndian.PutUint16(dst[properties-2:], uint16(len(dst)-properties))
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// appendProperties appends the properties of message i, with the given separators. The
// order and the unique key belong to that message; the user is one of a million.
func (p *sender) appendProperties(dst []byte, i int, is, end string) []byte {
	dst = appendHex(append(append(append(dst, "KEYS"...), is...), "ORDER"...), p.run+uint64(i), 10)
	dst = appendHex(append(dst, " USER"...), uint64(i)*2654435761>>1%1_000_000, 7)
	dst = append(append(append(dst, end...), "UNIQ_KEY"...), is...)
	dst = appendHex(appendHex(dst, p.run, 16), uint64(i), 16)
	dst = append(append(append(dst, end...), "TAGS"...), is...)
	return append(append(dst, "TagA"...), end...)
}

// appendHex appends the last digits of v.
func appendHex(dst []byte, v uint64, digits int) []byte {
	for shift := 4 * (digits - 1); shift >= 0; shift -= 4 {
		dst = append(dst, "0123456789ABCDEF"[v>>shift&15])
	}
	return dst
}

func (p *sender) Await() (int, error) {
	r, err := p.next()
	if err != nil {
		return 0, err
	}
	if err = r.err(); err != nil && remoting.Retriable(int32(r.code)) {
		err = fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return int(r.opaque), err
}
