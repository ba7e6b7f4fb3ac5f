package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
)

func TestStartDeliverTimeThroughTheRelay(t *testing.T) {
	withSite(t, func(s *site) {
		s.twoBrokers("10.0.0.3")
		c, got := s.client(outsideIP, ann), make(chan message.Ext, 1)
		defer s.consume(c, got).Close()
		m, due := text("later"), time.Now().Add(time.Minute)
		m.Properties = message.NewProperties(message.PropStartDeliverTime, fmt.Sprint(due.UnixMilli()))
		_, err := s.producer(c).Send(s.t.Context(), m)
		s.must(err)
		<-got
		if early := time.Until(due); early > time.Millisecond {
			t.Errorf("delivered %v early", early)
		}
	})
}
