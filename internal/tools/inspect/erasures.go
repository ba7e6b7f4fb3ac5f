package inspect

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/message"
)

// MayHave reports whether the log may have a record of one of some topics. It reads no record.
func (s *Store) MayHave(topics ...string) bool {
	queues, err := s.queues()
	queuesMayLag := s.abort && !s.held
	if err != nil || len(queues) == 0 || queuesMayLag {
		return true
	}
	return slices.ContainsFunc(queues, func(q *queue) bool { return slices.Contains(topics, q.Topic) })
}

// Erasures returns the marks by which the waiting messages, retries and dead letters of topics were erased.
func (s *Store) Erasures(ctx context.Context) (*erasure.Table, error) {
	table := new(erasure.Table)
	if !s.MayHave(erasure.Topic) {
		return table, nil
	}
	_, err := s.Scan(ctx, ScanOptions{
		Filter: Filter{Topic: erasure.Topic},
		Format: func(dst []byte, v *message.View) ([]byte, error) { return append(dst, v.Record()...), nil },
		Take: func(found Found) error {
			start := 0
			for _, end := range found.Ends {
				m, err := message.Decode(found.Data[start:end])
				if err != nil {
					return err
				}
				mark, err := erasure.Parse(m.Body, m.PhysicalOffset)
				if err != nil {
					return err
				}
				table.Add(mark)
				start = end
			}
			return nil
		},
	})
	return table, err
}
