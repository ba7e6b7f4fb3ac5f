package sim

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file draws the sizes of bodies and the limits of reads. A read decides where the next one begins
// in another way for each limit that can end it, so the ordinary clients of every run must meet them all.

func anyOf[T any](from ...T) T { return from[rand.IntN(len(from))] }

// drawSpaces returns by how many spaces a body is longer than its id. A few bodies exceed the limits of
// bytes, and the size up to which a broker stores the sends of one read together.
func drawSpaces(m *model.Message) int {
	switch lot := rand.IntN(100); {
	case m.Delay > 0: // see mostFarTimers
		return 100
	case m.Topic == limitedInBytes.Topic:
		return limitedBody
	case lot == 0:
		return rand.IntN(20 << 10)
	case lot < 7:
		return rand.IntN(2 << 10)
	}
	return rand.IntN(200)
}

// drawPullLimits returns the most messages and bytes of a pull. Half of the pulls ask for much, so
// that a consumer catches up. A record has about 300 bytes.
func drawPullLimits() (messages, bytes int32) {
	switch rand.IntN(6) {
	case 0:
		return anyOf[int32](1, 2, 3, 7), 0
	case 1:
		return 32, 1 + rand.Int32N(1<<10)
	case 2:
		return anyOf[int32](2, 5, 32), 1 + rand.Int32N(8<<10)
	}
	return 256, 0
}

func drawPopLimit() int32 { return anyOf[int32](1, 2, 3, 7, 32, 32, 32, 32) }

// checkPullLimits returns an error if valid records are more than a pull has asked for. The first record
// is exempt, or a large message would block its queue.
func checkPullLimits(req *remoting.Command, records []byte) error {
	count := 0
	for rest := records; len(rest) > 0; rest = rest[binary.BigEndian.Uint32(rest):] {
		count++
	}
	messages, _ := strconv.Atoi(req.Ext.Value("maxMsgNums"))
	bytes, _ := strconv.Atoi(req.Ext.Value("maxMsgBytes")) // 0 if the pull has none
	if count > 1 && (count > messages || bytes > 0 && len(records) > bytes) {
		return fmt.Errorf("a pull of %s for %d messages and %d bytes has got %d records of %d bytes", req.Ext.Value("topic"), messages, bytes, count, len(records))
	}
	return nil
}
