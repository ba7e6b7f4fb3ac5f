package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// QueryOptions narrow a query by key.
type QueryOptions struct {
	// From and To bound the store time in ms, both included; To 0 means no
	// upper bound.
	From, To int64
	// Max is the largest number of messages; 0 means all.
	Max int
	// UniqueKey compares the key with UNIQ_KEY only. Otherwise a message is
	// found by UNIQ_KEY and by each word of KEYS.
	UniqueKey bool
	// Tag asks for messages whose TAGS property is the key. Stores written by
	// RocketMQ before 5.4.0 have no index of tags.
	Tag bool
	// Before, when above 0, returns only messages at smaller positions: pass
	// the PhysicalOffset of the last message of one page to get the next.
	Before message.PhysicalOffset
	// WithPurged also returns purged messages, for a caller that asks whether one was ever stored.
	WithPurged bool
}

// Query returns the messages of a topic that have a key, newest first. Each
// message is read and compared: a hash collision is never returned. Corruption on
// the way is joined into the error, beside the messages that could be read.
func (s *Store) Query(ctx context.Context, topic, key string, opts QueryOptions) ([]message.Ext, error) {
	var found []message.Ext
	err := s.query(ctx, topic, key, opts, func(v message.View) error {
		found = append(found, v.Decode())
		return nil
	})
	return found, err
}

// QueryRecords calls fn with each record that Query would return. fn may keep the
// bytes. An error of fn ends the query and is returned.
func (s *Store) QueryRecords(ctx context.Context, topic, key string, opts QueryOptions, fn func(rec []byte) error) error {
	return s.query(ctx, topic, key, opts, func(v message.View) error { return fn(bytes.Clone(v.Record())) })
}

// query calls fn with each record that has the key. The view is valid during the call.
func (s *Store) query(ctx context.Context, topic, key string, opts QueryOptions, fn func(message.View) error) error {
	switch {
	case s.closed.Load():
		return ErrClosed
	case s.index == nil:
		return fmt.Errorf("query %s by key: the store keeps no index: %w", topic, ErrUnsupported)
	case key == "":
		return fmt.Errorf("query %s by key: the key is empty: %w", topic, ErrNotFound)
	}
	to := opts.To
	if to <= 0 {
		to = math.MaxInt64
	}
	buf := base.GetBuffer()
	defer buf.Release()
	var damage []error
	seen := make(map[message.PhysicalOffset]bool)
	found := 0
	s.dispatcher.CatchUpIndex()
	for c, err := range s.candidates(opts.IndexHash(topic, key), to, &opts) {
		if err != nil {
			damage = append(damage, err)
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		isTooNew := opts.Before > 0 && c.Phy >= opts.Before
		isHidden := !opts.WithPurged && s.IsPurged(topic, c.Phy)
		if isTooNew || isHidden || seen[c.Phy] {
			continue
		}
		seen[c.Phy] = true
		var v message.View
		v, buf.B, err = s.log.ReadRecord(c.Phy, buf.B, s.readCheck())
		switch {
		case errors.Is(err, base.ErrNotFound):
			continue // deleted with its file, or behind the end of a shortened log
		case errors.Is(err, base.ErrCorrupt): // by the index, a record begins here
			damage = append(damage, base.DamagedRecord{Err: fmt.Errorf("message at %d: %w", c.Phy, err)})
			continue
		case err != nil:
			damage = append(damage, fmt.Errorf("message at %d: %w", c.Phy, err))
			continue
		}
		if !opts.Matches(&v, topic, key) {
			continue
		}
		erased, err := s.erasuresIn(topic)
		if err != nil {
			return err
		}
		if !opts.WithPurged && erased.CoversView(&v) {
			continue
		}
		if err := fn(v); err != nil {
			return err
		}
		if found++; found == opts.Max {
			break
		}
	}
	if err := s.index.Degraded(); err != nil {
		damage = append(damage, fmt.Errorf("the index leaves messages out: %w", err))
	}
	return errors.Join(damage...)
}

// Indexed returns store time in ms and position of the newest message in the key
// index; 0 and -1 when there is none.
func (s *Store) Indexed() (storeTime int64, at message.PhysicalOffset) {
	if s.index == nil {
		return 0, -1
	}
	s.dispatcher.CatchUpIndex()
	return s.index.Last()
}

// tagPrefix marks tags among the keys of an index (RocketMQ 5.4.0).
const tagPrefix = "T#"

// IndexHash returns the hash under which an index has the messages of a query.
func (o QueryOptions) IndexHash(topic, key string) int32 {
	if o.Tag {
		key = tagPrefix + key
	}
	return message.IndexKeyHash(topic, key)
}

// Matches reports whether a query asks for a record. It does not know of purges.
func (o QueryOptions) Matches(v *message.View, topic, key string) bool {
	return v.StoreTimestamp >= o.From && (o.To <= 0 || v.StoreTimestamp <= o.To) && (o.Before <= 0 || v.PhysicalOffset < o.Before) &&
		string(v.TopicBytes()) == topic && hasKey(v, key, o)
}

// hasKey reports whether the record carries the key that a query asks for.
func hasKey(v *message.View, key string, opts QueryOptions) bool {
	if opts.Tag {
		tags, _ := v.GetProp(message.PropTags)
		return string(tags) == key
	}
	if !opts.UniqueKey {
		keys, _ := v.GetProp(message.PropKeys)
		for word := range bytes.SplitSeq(keys, []byte(" ")) {
			if string(word) == key {
				return true
			}
		}
	}
	unique, _ := v.GetProp(message.PropUniqKey)
	return string(unique) == key
}
