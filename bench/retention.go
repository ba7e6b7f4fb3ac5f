package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// A keeping is a way to keep messages, whose cost to sends is measured.
type keeping struct {
	mode   string
	backup bool
	admin  []string // commands of gantry admin
}

func reserving(hours int) string {
	return fmt.Sprintf("updateTopic -t %s -r %d -w %[2]d -a +reserve.time=%d", topic, queues, hours)
}

func keepingUnread(group, topic string) string {
	return "updateSubGroup -g " + group + " --attributes +keep.unread.topics=" + topic
}

// admin runs a command of gantry admin at the broker.
func (r *runner) admin(ctx context.Context, command string) error {
	if out, err := exec.CommandContext(ctx, r.gantry, strings.Fields("admin "+command+" -b "+brokerAddr)...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return nil
}

// keepings begins with the one that the others are compared with.
var keepings = []keeping{
	{mode: "keep-default"},
	{mode: "keep-unread", admin: []string{reserving(6), keepingUnread("Keeper", topic)}},
	{mode: "keep-archive", admin: []string{reserving(8760)}},
	{mode: "keep-backup", backup: true},
}

// retentionCost measures the keepings in turn, each for longer than a backup's interval.
func retentionCost(ctx context.Context, r *runner) error {
	w := manyInFlight
	w.sends.Messages = 2_000_000
	for range r.rounds {
		for _, k := range keepings {
			w.mode = k.mode
			s := setup{queues: queues, logFileSize: 128 << 20, backup: k.backup, space: int64(r.scaled(w.sends.Messages)) * recordSize}
			var res bench.Result
			err := r.with(ctx, gantryBroker, s, func(b *running) (err error) {
				for _, command := range k.admin {
					if err := r.admin(ctx, command); err != nil {
						return err
					}
				}
				res, err = r.measureWay(ctx, b, w, 6*rowTime)
				return err
			})
			if err != nil {
				return err
			}
			r.keep(res)
		}
	}
	return nil
}
