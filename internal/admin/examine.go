package admin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// Only returns an Admin that reads only from the replica groups of these brokers.
func (a *Admin) Only(brokers []Broker) *Admin {
	return &Admin{c: a.c, producer: a.producer, known: a.known, only: append([]Broker{}, brokers...)}
}

// UsesTLS reports whether the requests of a are encrypted.
func (a *Admin) UsesTLS() bool { return a.c.Options().TLS != nil }

// AskWithAdditions is Ask for a request to whose response Gantry adds facts on demand; see
// ownfield.WantsOwn. It also returns the fields of the response.
func AskWithAdditions[T any, P interface {
	*T
	remoting.Body
}](ctx context.Context, a *Admin, addr string, code int32, h remoting.Header) (body T, ext remoting.Fields, err error) {
	req := remoting.NewRequest(code, h)
	req.Ext.Set(ownfield.WantsOwn, "true")
	resp, err := a.Fetch(ctx, addr, req, P(&body))
	if err != nil {
		return body, nil, err
	}
	return body, resp.Ext, nil
}

// AllQueuesAt is QueuesAt. A Gantry broker adds the queues beyond the topic's numbers that still have messages.
func (a *Admin) AllQueuesAt(ctx context.Context, addr, topic string) ([]Queue, error) {
	stats, err := a.AllTopicStatsAt(ctx, addr, topic)
	return stats.Queues, err
}

// AllTopicStatsAt is AllQueuesAt with the rate of the topic.
func (a *Admin) AllTopicStatsAt(ctx context.Context, addr, topic string) (TopicStats, error) {
	body, _, err := AskWithAdditions[remoting.TopicStats](ctx, a, addr, remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: topic})
	return TopicStats{queuesIn(&body, addr), body.TopicPutTPS}, err
}

// RunningInfo returns what a consumer says about itself, through the broker at addr.
func (a *Admin) RunningInfo(ctx context.Context, addr, group, clientID string, stacks bool) (remoting.ConsumerRunningInfo, error) {
	return Ask[remoting.ConsumerRunningInfo](ctx, a, addr, remoting.ReqGetConsumerRunningInfo,
		&remoting.RunningInfoRequest{ConsumerGroup: group, ClientID: clientID, JstackEnable: stacks})
}

// IsOrderly reports whether a consumer says that it locks its queues and consumes them in order.
func IsOrderly(info *remoting.ConsumerRunningInfo) bool {
	return info.Properties["PROP_CONSUMEORDERLY"] == "true"
}

// ErrNoCertificate says that a server has ended a handshake without a certificate.
var ErrNoCertificate = errors.New("the server presents no certificate")

// Certificates returns the chain that the server at addr presents. The chain is not verified,
// because it may have expired, and nothing is sent over the connection.
func (a *Admin) Certificates(ctx context.Context, addr string) (chain []*x509.Certificate, err error) {
	opts := a.c.Options()
	ctx, cancel := context.WithTimeout(ctx, opts.Timeout)
	defer cancel()
	if opts.Dial == nil {
		opts.Dial = opts.Network.Dial
	}
	conn, err := opts.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if secured, ok := conn.(*tls.Conn); ok {
		return secured.ConnectionState().PeerCertificates, nil
	}
	host, _, _ := net.SplitHostPort(addr) // it has been dialled
	config := &tls.Config{ServerName: host, InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		chain = s.PeerCertificates
		return nil
	}}
	if opts.TLS != nil { // without the client's certificate, the server would record a rejected client
		config.Certificates, config.GetClientCertificate = opts.TLS.Certificates, opts.TLS.GetClientCertificate
	}
	err = tls.Client(conn, config).HandshakeContext(ctx)
	if len(chain) > 0 { // the server may go on to demand a certificate of ours
		return chain, nil
	}
	if ctx.Err() == nil { // otherwise the server hangs
		err = errors.Join(ErrNoCertificate, err)
	}
	return nil, err
}

// Everywhere returns a without the restriction of Only.
func (a *Admin) Everywhere() *Admin { return &Admin{c: a.c, producer: a.producer, known: a.known} }

// AskSummary sends a request of package summarywire. ok is false if the caller has to use RocketMQ's
// requests: the broker is Java's, or the user may not read the whole cluster.
// Java's brokers are not sent the request, since they log an unknown code as an error.
func AskSummary[In, T any](ctx context.Context, a *Admin, addr string, r *ownreq.Request[In, []T], in In) (list []T, ok bool, err error) {
	config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
	if err == nil && !IsGantry(config) {
		return nil, false, nil
	}
	if err == nil {
		list, err = r.Call(ctx, a.Invoke, addr, in)
	}
	if HasCode(err, remoting.CodeNoPermission) {
		return nil, false, nil
	}
	return list, true, err
}

// IsRestricted reports whether a asks only some brokers; see Only.
func (a *Admin) IsRestricted() bool { return a.only != nil }
