package browser

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"
)

// TestWhatWaits looks at delayed messages, transactions and messages in flight, and searches by content.
func TestWhatWaits(t *testing.T) {
	const markup = `<img/src=x>`
	s := serve(t)
	b := newTab(t, s.Console)
	s.send("Orders", 60, "--tag", "paid", "--key", markup)
	s.send("Orders", 3, "--key", "reminder", "--property", "TIMER_DELAY_SEC=7200")
	s.send("Orders", 2, "--property", "DELAY=18")
	s.send("Orders", 1, "--key", "order-17", "--property", "TRAN_MSG=true", "--property", "PGROUP=order-service")
	s.pop("billing", "Orders", time.Hour, false)
	s.run(s.command("admin", "updateSubGroup", "-c", "DefaultCluster", "-g", "audit"))
	_ = s.command("receive", "Orders", "--group", "audit", "--tag", "refunded", "--from-earliest", "--idle", "3s").Run() // it finds none

	b.await("delayed", "5 in all").open("").follow(`[href=delayed]`).see("delayed", "level 18", "timer")
	b.follow(`[href="?topic=Orders"]`).see("delayed-of-topic", "reminder")
	b.follow(`.title [href^=transactions]`).see("transactions", "order-service", "not connected", "order-17")
	b.follow(`td [href^=message]`).see("open-transaction", "Transaction open")
	b.open("in-flight?topic=Orders").see("in-flight", "billing", markup)
	b.follow(`th [href*="sort=-attempt"]`).follow(`td [href^=message]`).see("states", "billing delivered", "audit filtered out")

	b.open("messages?topic=Orders").follow(`[href^=search]`).fill("text", "lovelace").tick("[name=ignoreCase]")
	b.follow(primary).see("search", "Ada Lovelace", "Left to search: 10.")
	b.follow(`[rel=next]`).see("search-on", "None is left")
	b.open("in-flight?lang=zh").see("in-flight-zh", "待确认")
}

// pop takes one message of a topic for a group, and does not acknowledge it. It reports whether there was one.
func (s *server) pop(group, topic string, invisible time.Duration, ordered bool) bool {
	conn, err := net.Dial("tcp", s.Broker)
	check(s.t, err)
	defer conn.Close()
	header := fmt.Sprintf(`{"code":200050,"opaque":1,"flag":0,"language":"GO","version":0,"extFields":{"consumerGroup":%q,"topic":%q,`+
		`"queueId":"-1","maxMsgNums":"1","invisibleTime":"%d","order":"%t","pollTime":"0","bornTime":"0","initMode":"0"}}`, group, topic, invisible.Milliseconds(), ordered)
	frame := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(4+len(header))), uint32(len(header)))
	_, err = conn.Write(append(frame, header...))
	check(s.t, err)
	_, err = io.ReadFull(conn, frame[:8])
	check(s.t, err)
	return binary.BigEndian.Uint32(frame) > 4+binary.BigEndian.Uint32(frame[4:]) // the response has a body
}
