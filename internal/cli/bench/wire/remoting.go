package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/remoting"
)

// Remoting is a connection to a broker that speaks RocketMQ's protocol, for one topic.
type Remoting struct {
	*Conn
	Credentials  access.Credentials // signing costs several times as much as the rest of a send
	Group, Topic string
}

// A response is the part of a frame that every client needs.
type response struct {
	code, opaque        int64
	frame, header, body []byte
}

// number returns the digits after key in a JSON header, or -1. Quotes inside a string
// are escaped, so a remark cannot contain a key.
func number(header []byte, key string) int64 {
	_, rest, _ := bytes.Cut(header, []byte(key))
	n := int64(-1)
	for _, c := range rest[:min(len(rest), 18)] {
		if c < '0' || c > '9' {
			break
		}
		n = max(n, 0)*10 + int64(c-'0')
	}
	return n
}

// next returns the next response. It skips the requests of the broker.
func (c Remoting) next() (r response, err error) {
	for {
		if r.frame, err = c.Frame(); err != nil {
			return r, err
		}
		// A response has the encoding of its request, and the type of JSON is 0.
		if len(r.frame) < 8 || binary.BigEndian.Uint32(r.frame[4:]) > uint32(len(r.frame)-8) {
			return r, fmt.Errorf("want a frame with a JSON header, got %.40q", r.frame)
		}
		end := 8 + binary.BigEndian.Uint32(r.frame[4:])
		r.header, r.body = r.frame[8:end], r.frame[end:]
		if number(r.header, `"flag":`)&int64(remoting.FlagResponse) != 0 {
			r.code, r.opaque = number(r.header, `"code":`), number(r.header, `"opaque":`)
			return r, nil
		}
	}
}

// err returns the error that a response reports.
func (r *response) err() error {
	if r.code == int64(remoting.CodeSuccess) {
		return nil
	}
	cmd, _, err := remoting.DecodeFrame(r.frame)
	if err != nil {
		return err
	}
	return cmd.Err()
}

// signed replaces the request at dst[start:] by a signed one, if there are credentials.
func (c Remoting) signed(dst []byte, start int) []byte {
	if c.Credentials.AccessKey == "" {
		return dst
	}
	cmd, _, err := remoting.DecodeFrame(dst[start:])
	if err != nil {
		return dst // the broker rejects it too
	}
	cmd.Body = bytes.Clone(cmd.Body)
	if out, err := remoting.AppendFrame(dst[:start], c.Credentials.Sign(cmd)); err == nil {
		return out
	}
	return dst
}

// request queues a request without a body.
func (c Remoting) request(code int32, opaque int, h remoting.Header) (err error) {
	cmd := remoting.Command{Code: code, Language: remoting.LanguageGo, Version: remoting.CurrentVersion, Opaque: int32(opaque)}
	if h != nil {
		cmd.SetTyped(h)
	}
	start := len(c.Out)
	if c.Out, err = remoting.AppendFrame(c.Out, &cmd); err == nil {
		c.Out = c.signed(c.Out, start)
	}
	return err
}

// call sends a request and waits for its response, which must be a success.
func (c Remoting) call(code int32, h remoting.Header) (response, error) {
	if err := c.request(code, 0, h); err != nil {
		return response{}, err
	}
	r, err := c.next()
	if err != nil {
		return r, err
	}
	return r, r.err()
}

// CreateTopic gives the topic so many queues.
func (c Remoting) CreateTopic(queues int) error {
	_, err := c.call(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: c.Topic, DefaultTopic: "TBW102", ReadQueueNums: int32(queues), WriteQueueNums: int32(queues),
		Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: "SINGLE_TAG",
	})
	return err
}

// Commit sets the group's offset in a queue.
func (c Remoting) Commit(at Position) error {
	_, err := c.call(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: c.Group, Topic: c.Topic, QueueID: at.Queue, CommitOffset: at.Offset})
	return err
}

// QueueEnd returns the offset after the last message of a queue.
func (c Remoting) QueueEnd(queue int32) (int64, error) {
	r, err := c.call(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: c.Topic, QueueID: queue, Committed: true})
	if err != nil {
		return 0, err
	}
	return requiredNumber(r.header, `"offset":"`)
}

// LogEnd returns the physical offset at which the broker's commit log ends.
func (c Remoting) LogEnd() (int64, error) {
	r, err := c.call(remoting.ReqGetBrokerRuntimeInfo, nil)
	if err != nil {
		return 0, err
	}
	return requiredNumber(r.body, `"commitLogMaxOffset":"`)
}

func requiredNumber(text []byte, key string) (int64, error) {
	if n := number(text, key); n >= 0 {
		return n, nil
	}
	return 0, fmt.Errorf("want a number after %s, got %.200s", key, text)
}
