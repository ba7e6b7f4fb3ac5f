package main

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// saying returns a connection to a peer that says text whatever it is asked, and then ends.
func saying(t *testing.T, text []byte) *wire.Conn {
	ours, theirs := net.Pipe()
	t.Cleanup(func() { ours.Close() })
	go io.Copy(io.Discard, theirs)
	go func() {
		theirs.Write(text)
		theirs.Close()
	}()
	return wire.NewConn(ours, time.Minute)
}

// A fetch may end within a batch, whose records do not count.
func TestKafkaRecordsAreReadAsWritten(t *testing.T) {
	batch := new(kafkaWriter).records(3, make([]byte, 200), func(int) int64 { return 7 }).b[4:]
	w := new(kafkaWriter).array(2*len(batch) - 1).raw(string(batch)).raw(string(batch[:len(batch)-1]))
	r := kafkaReader{b: w.b}
	var got []int64
	next := r.records(func(offset int64, value []byte) { got = append(got, offset, int64(len(value)), wire.StampOf(value)) })
	if want := []int64{0, 200, 7, 1, 200, 7, 2, 200, 7}; r.err != nil || next != 3 || !slices.Equal(got, want) {
		t.Errorf("got %v up to %d, %v; want %v", got, next, r.err, want)
	}
}

func TestNATSRefusalIsAnError(t *testing.T) {
	p := natsProducer{natsConn: natsConn{saying(t, []byte("PING\r\nMSG I.7 1 2\r\n{}\r\nMSG I.8 1 12\r\n{\"error\":{}}\r\n")), "I."}}
	if id, err := p.Await(); id != 7 || err != nil {
		t.Errorf("first response: %d, %v", id, err)
	}
	if _, err := p.Await(); err == nil {
		t.Error("the refusal counts as a confirmation")
	}
}

// A batch counts only when RabbitMQ has confirmed all its messages, in whatever order.
func TestRabbitMQConfirmsWholeSends(t *testing.T) {
	var said []byte
	for _, ack := range [][2]uint64{{3, 0}, {2, 0}, {4, 0}, {5, 1}} { // a number, and whether all before it are meant
		said = basicAck.begin(said).int(8, ack[0]).int(1, ack[1]).end()
	}
	p := newPublisher(saying(t, basicNack.begin(said).int(8, 6).int(1, 0).end()), 2)
	for id, count := range []int{2, 1, 2, 1} {
		p.Append(nil, wire.Send{ID: id, Queue: id, Count: count})
	}
	for _, want := range []int{1, 0, 2} {
		if id, err := p.Await(); id != want || err != nil {
			t.Fatalf("got %d, %v; want %d", id, err, want)
		}
	}
	if _, err := p.Await(); err == nil || !strings.Contains(err.Error(), "60.120") {
		t.Errorf("after a nack: %v", err)
	}
}

func FuzzResponsesOfPeers(f *testing.F) {
	f.Add(basicAck.begin(basicDeliver.begin(nil).text(1, "q").int(8, 1).end()).int(8, 1).int(1, 1).end())
	f.Add([]byte("MSG T.0 1 $JS.ACK.x 2\r\nhi\r\n"))
	f.Add(new(kafkaWriter).records(2, []byte("body"), func(int) int64 { return 0 }).b)
	f.Fuzz(func(t *testing.T, text []byte) {
		(&kafkaReader{b: text}).records(func(int64, []byte) {})
		p := newPublisher(saying(t, text), 1)
		p.Append(nil, wire.Send{Count: 2})
		p.Await()
		for _, c := range []wire.Consumer{
			&subscriber{Conn: saying(t, text), acks: true},
			newFetcher(saying(t, text), 0, 1, 1), &sharer{Conn: saying(t, text), acquired: make([][][2]int64, 2)}, &natsConsumer{natsConn: natsConn{Conn: saying(t, text)}, acks: true},
		} {
			for c.Receive(func([]byte) {}) == nil {
			}
		}
	})
}
