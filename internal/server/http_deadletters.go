package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/admin/redelivery"
	"github.com/gantrymq/gantry/internal/api/httpapi"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// maxPageBytes bounds the bodies in a page of dead letters. Its last one may exceed it.
const maxPageBytes = 4 << 20

func choiceOf(c httpapi.LetterChoice) deadletters.DeadLetterChoice {
	choice := deadletters.DeadLetterChoice{
		Group: c.Group, Topic: c.Topic, Key: c.Key, MessageGroup: c.MessageGroup, Reason: c.Reason,
		Filter: reading.Filter{From: c.From, To: c.To}, WithResent: c.WithResent,
	}
	if c.ID != "" {
		choice.IDs = []string{c.ID}
	}
	return choice
}

// admitLetters checks a request about dead letters. It fails if a broker has vanished, since a program would
// take a result without that broker for complete.
func (m *manager) admitLetters(ctx context.Context, group string, changes bool) error {
	if changes && m.readOnly {
		return &httpapi.Rejection{Status: http.StatusForbidden, Text: "this port resends and purges no dead letters, because the server was started with --http-readonly"}
	}
	if err := catalog.GroupKind.Valid(group); err != nil {
		return &httpapi.Rejection{Status: http.StatusBadRequest, Text: err.Error()}
	}
	return rejectionOf(m.admin.CheckVanished(ctx, admin.Reach{}))
}

func (m *manager) DeadLetters(ctx context.Context, c httpapi.LetterChoice, cursor string, most int) (page httpapi.LetterPage, err error) {
	if err := m.admitLetters(ctx, c.Group, false); err != nil {
		return page, err
	}
	choice := choiceOf(c)
	if choice.After, err = reading.ParseSearchCursor(cursor); err != nil {
		return page, &httpapi.Rejection{Status: http.StatusBadRequest, Text: "cursor: " + err.Error()}
	}
	next := choice.After.Clone()
	size, errFull := 0, errors.New("the page is full")
	o, err := deadletters.Each(ctx, m.admin, choice, func(d deadletters.DeadLetter) error {
		if len(page.Letters) == most || size >= maxPageBytes {
			page.Cursor = next.String()
			return errFull
		}
		page.Letters, size = append(page.Letters, httpapi.Letter{Ext: d.Ext, Resent: d.Resent}), size+len(d.Body)
		admin.PutInner(next, d.Queue.BrokerName, d.Queue.QueueID, int64(d.QueueOffset)+1)
		return nil
	})
	if errors.Is(err, errFull) { // the count fails if a broker has failed before
		err = nil
	}
	if err = cmp.Or(deadletters.IgnoreNone(err), o.Doubt); err != nil {
		return page, rejectionOf(err)
	}
	queues, err := m.admin.Queues(ctx, metadata.DLQTopic(c.Group))
	if err := admin.IgnoreNotFound(err); err != nil {
		return page, rejectionOf(err)
	}
	count := deadletters.Count(ctx, m.admin, c.Group, queues, deadletters.Thorough)
	if count.Unchecked > 0 {
		return page, fmt.Errorf("a broker has not told which of %d dead letters were resent", count.Unchecked)
	}
	page.Count, page.Resent = count.Count, count.Resent
	if o.Withheld > 0 {
		page.Warnings = []string{o.WithheldNote().String()}
	}
	return page, nil
}

func (m *manager) ResendDeadLetters(ctx context.Context, c httpapi.LetterChoice, toTopic, dryRun bool) (done httpapi.LetterResend, _ error) {
	if err := m.admitLetters(ctx, c.Group, true); err != nil {
		return done, err
	}
	plan, err := deadletters.PlanResend(ctx, m.admin, choiceOf(c), toTopic)
	if err = cmp.Or(deadletters.IgnoreNone(err), plan.Doubt); redelivery.IsRejection(err) {
		return done, &httpapi.Rejection{Status: http.StatusConflict, Text: err.Error()}
	} else if err != nil {
		return done, rejectionOf(err)
	}
	if !c.WithResent { // a program repeats a request whose response it has lost
		plan.SkipResent()
	}
	if dryRun {
		done.Resent = int64(len(plan.Letters))
	} else {
		err = plan.Run(ctx, m.admin, func(deadletters.Planned) error {
			done.Resent++
			return nil
		})
		if done.Resent > 0 {
			m.log.Info("dead letters resent over HTTP", "group", c.Group, "count", done.Resent)
		}
	}
	done.Skipped, done.Warnings = plan.LeftOut, admin.Map(plan.Caveats, phrase.Phrase.String)
	return done, rejectionOf(err)
}

func (m *manager) PurgeDeadLetters(ctx context.Context, group string, before time.Time, force, dryRun bool) (done httpapi.LetterPurge, _ error) {
	if err := m.admitLetters(ctx, group, true); err != nil {
		return done, err
	}
	plan, err := deadletters.PlanPurge(ctx, m.admin, admin.Reach{}, group, before, deadletters.Thorough)
	if err != nil {
		return done, rejectionOf(err)
	}
	if len(plan.Stakes) > 0 && !force {
		why := strings.Join(admin.Map(plan.Stakes, harms.Stake.String), "; ") + "; resend them first, or add force=true"
		if !dryRun {
			return done, &httpapi.Rejection{Status: http.StatusConflict, Text: "nothing was deleted, because " + why}
		}
		done.Warnings = []string{"without dryRun this request gets status 409, because " + why}
	}
	err = admin.Each(plan.Steps, func(step deadletters.LetterPurgeStep) error {
		step.Request.DryRun = dryRun
		n, err := deadletters.Purge(ctx, m.admin, step)
		resent := min(step.Resent, n)
		done.Purged, done.Resent = done.Purged+n-resent, done.Resent+resent
		return err
	})
	if n := done.Purged + done.Resent; n > 0 && !dryRun {
		m.log.Info("dead letters purged over HTTP", "group", group, "count", n)
	}
	return done, rejectionOf(err)
}
