package roles

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/internal/rpc/call"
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

// VersionsAt implements subscriptions.OtherBrokers. RocketMQ and earlier releases have no versions.
func (o OtherBrokers) VersionsAt(ctx context.Context, addr string) (metadata.VersionTable, error) {
	req := remoting.NewRequest(remoting.ReqGetTableChanges, nil)
	req.Body, _ = json.Marshal(ChangesRequest{Versions: new(uint64)}) // it has only numbers and text
	resp, err := o.Invoke.Within(otherBrokerTimeout).Call(ctx, addr, req, nil)
	switch code := call.Code(err); {
	case code == remoting.CodeRequestCodeNotSupported:
		return nil, nil
	case err == nil:
	case code == call.NoResponse, code == remoting.CodeSystemBusy, code == remoting.CodeServiceNotAvailable, code == remoting.CodeGoAway:
		return nil, err
	default:
		return nil, fmt.Errorf("%w; %w", err, subscriptions.ErrNotTold)
	}
	var c Changes
	err = json.Unmarshal(resp.Body, &c)
	return c.Versions, err
}
