package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

// A Reach is the brokers that a command is for.
type Reach struct {
	// Brokers are those that are registered, ordered as Admin.Brokers.
	Brokers []Broker
	// Named says that the user has chosen the Brokers. Otherwise the command is for their whole
	// clusters, or for all clusters if there are no Brokers.
	Named bool
	// Topic, unless it is "", limits the command to the brokers that may have this topic.
	Topic string
}

// ErrMissingBroker matches the errors for a broker that has no master or is not running.
var ErrMissingBroker = errors.New("a broker is missing")

// RequireAll is the guard of every command that must reach all brokers. It fails if one has no master
// or has vanished. Such a broker would return with the old settings, users or offsets, and the
// command would have reported success. Partial is true of the error for a vanished broker.
func (a *Admin) RequireAll(ctx context.Context, r Reach) error {
	if err := requireMasters(r.Brokers); err != nil {
		return err
	}
	vanished, err := a.Vanished(ctx, r)
	return errors.Join(err, notRunning(vanished))
}

func requireMasters(brokers []Broker) error {
	for _, b := range Leaders(brokers) {
		if b.ID != 0 {
			return marked{phrase.Errorf("broker %s has no master, so nothing was changed; wait for one, or name only the other brokers", b.Name), ErrMissingBroker}
		}
	}
	return nil
}

// CheckVanished is RequireAll for a command that reads topics or their messages. A slave can
// answer that, and a broker without topics has no share in the result.
func (a *Admin) CheckVanished(ctx context.Context, r Reach) error {
	vanished, err := a.Vanished(ctx, r)
	return errors.Join(err, notRunning(slices.DeleteFunc(vanished, func(b Absence) bool { return b.TopicCount == 0 })))
}

// Vanished returns the brokers within reach of which no member is registered. Java's name servers
// do not remember them, and the owner of a topic is not told.
func (a *Admin) Vanished(ctx context.Context, r Reach) ([]Absence, error) {
	if r.Named {
		return nil, nil
	}
	absent, err := a.Absent(ctx)
	if HasCode(err, remoting.CodeNoPermission) {
		return nil, nil
	}
	return r.vanishedAmong(absent), err
}

func (r Reach) vanishedAmong(absent []Absence) []Absence {
	return slices.DeleteFunc(absent, func(b Absence) bool {
		inCluster := len(r.Brokers) == 0 || slices.ContainsFunc(r.Brokers, func(other Broker) bool { return other.Cluster == b.Cluster })
		return !b.Whole || !inCluster || r.Topic != "" && !b.MayHave(r.Topic)
	})
}

func notRunning(vanished []Absence) error {
	return Each(vanished, func(b Absence) error {
		err := phrase.Errorf(`broker %s is not running; start it, or run "gantry cluster retire %s" if it is gone for good`, b.Name, ShellWord(b.Name))
		return partialError{marked{err, ErrMissingBroker}}
	})
}
