package bench

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/gantrymq/gantry/message"
)

const (
	storeTopic  = "BenchTopic"
	storeQueues = 4

	// The properties of a message. Its number is written over the zeros.
	upToOrder  = "KEYS\x01ORDER0000000000"
	upToUser   = upToOrder + " USER0000000"
	upToUnique = upToUser + "\x02UNIQ_KEY\x017F00000112345E2D0000000000000000"
	tagOnly    = "TAGS\x01TagA\x02"
	keysAndTag = upToUnique + "\x02" + tagOnly

	fixedFields = 111 // bytes of a record besides topic, body and the sender's properties
)

func (c Case) properties() string {
	if c.noKeys {
		return tagOnly
	}
	return keysAndTag
}

func (c Case) recordSize() int { return fixedFields + len(storeTopic) + c.Size + len(c.properties()) }

func (c Case) logBytes() int64 { return int64(c.Messages) * int64(c.recordSize()) }

// newMessages returns the messages of one put.
func (c Case) newMessages() []*message.Message {
	ms := make([]*message.Message, c.Batch)
	for i := range ms {
		ms[i] = &message.Message{Topic: storeTopic, Body: random(c.Size), Properties: message.Properties(c.properties()), BornTimestamp: time.Now().UnixMilli()}
	}
	return ms
}

// number gives the messages of a put their queue and keys. The order and the unique
// key belong to one message; the user is one of a million.
func (c Case) number(ms []*message.Message, first int) {
	queue := int32(first / c.Batch % storeQueues)
	for j, m := range ms {
		m.QueueID = queue
		if c.noKeys {
			continue
		}
		i, p := uint64(first+j), make([]byte, len(keysAndTag))
		copy(p, keysAndTag)
		putDecimal(p[len(upToOrder)-10:len(upToOrder)], i)
		putDecimal(p[len(upToUser)-7:len(upToUser)], i*2654435761>>1%1_000_000)
		var unique [8]byte
		binary.BigEndian.PutUint64(unique[:], i)
		hex.Encode(p[len(upToUnique)-16:], unique[:])
		m.Properties = message.Properties(p) // the one allocation of a message
	}
}

func putDecimal(b []byte, v uint64) {
	for i := len(b) - 1; i >= 0; i, v = i-1, v/10 {
		b[i] = byte('0' + v%10)
	}
}

func random(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}
