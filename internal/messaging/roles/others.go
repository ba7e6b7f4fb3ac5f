package roles

import (
	"context"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// otherBrokerTimeout bounds a request to a broker of another name.
const otherBrokerTimeout = 3 * time.Second

// OtherBrokers implements subscriptions.OtherBrokers.
type OtherBrokers struct {
	Registrar *registrar.Registrar
	Invoke    call.Invoker
}

// Having implements subscriptions.OtherBrokers.
func (o OtherBrokers) Having(ctx context.Context, topic string) ([]string, error) {
	return o.Registrar.OthersHaving(ctx, topic)
}

// Absent implements subscriptions.OtherBrokers.
func (o OtherBrokers) Absent(ctx context.Context) ([]rosterwire.Broker, time.Duration, error) {
	return o.Registrar.OthersAbsent(ctx)
}

// VersionsAt implements subscriptions.OtherBrokers. A broker that does not know the request has none.
func (o OtherBrokers) VersionsAt(ctx context.Context, addr string) (metadata.VersionTable, error) {
	var c Changes
	err := ownreq.Exchange(ctx, o.Invoke.Within(otherBrokerTimeout), addr, ownreq.GetTableChanges.Row, ChangesRequest{Versions: new(uint64)}, &c)
	switch code := call.Code(err); {
	case err == nil, ownreq.IsUnknown(err):
		return c.Versions, nil
	case code == call.NoResponse, code == remoting.CodeSystemBusy, code == remoting.CodeServiceNotAvailable, code == remoting.CodeGoAway:
		return nil, err
	default:
		return nil, fmt.Errorf("%w; %w", err, subscriptions.ErrNotTold)
	}
}
