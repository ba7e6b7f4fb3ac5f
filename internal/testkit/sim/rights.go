package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// rights promises that no member serves a request that its user may not make, whatever its role is,
// and that a wiped machine rejects no valid user.
const rights model.Promise = "rights"

const guardedTopic = "Guarded"

var (
	// guest may use every topic but guardedTopic, and may administer nothing.
	guest = access.Credentials{AccessKey: "guest", SecretKey: "guest-secret"}
	// These two may do nothing.
	mistyped = access.Credentials{AccessKey: worker.AccessKey, SecretKey: "mistyped"}
	stranger = access.Credentials{AccessKey: "stranger", SecretKey: worker.SecretKey}
)

// prepareGuest denies first, so that no member ever has only the rule that allows.
func prepareGuest(g *group, addr string) error {
	_ = g.operator.askOfUser(addr, access.ReqCreateUser, guest.AccessKey, access.UserInfo{Password: guest.SecretKey}) // see createWorker
	if err := g.operator.putPolicy(addr, guest.AccessKey, "Deny", "Topic:"+guardedTopic); err != nil {
		return err
	}
	return g.operator.putPolicy(addr, guest.AccessKey, "Allow", "Topic:*", "Group:*")
}

func startRefused(g *group, c *crews) {
	for _, user := range []access.Credentials{guest, mistyped, stranger} {
		c.producers.start(user, func(ctx context.Context, c *client) {
			for g.rest(ctx, 10) {
				b, req := g.machines[rand.IntN(len(g.machines))], drawGuardedRequest()
				resp, err := c.invokeWithin(requestTimeout, b.Addr, req)
				base.ReachedIf(err == nil && resp.Code == remoting.CodeNoPermission && user == guest, "guest-rejected")
				if err == nil && isNormal(resp.Code) {
					g.fail(rights, fmt.Errorf("%s serves %s for %s, whose password is %q", b.name, remoting.RequestName(req.Code), user.AccessKey, user.SecretKey))
				}
			}
		})
	}
}

func drawGuardedRequest() *remoting.Command {
	r := reader{Topic: guardedTopic, Group: "guests", Queue: rand.IntN(queues)}
	switch rand.IntN(7) {
	case 0:
		return pullRequest(r, 0, rand.IntN(2) == 0)
	case 1:
		return remoting.NewRequest(remoting.ReqPopMessage, popRequest(r, time.Second))
	case 2:
		return remoting.NewRequest(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic})
	case 3:
		return remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, topicRequest(faultsTopic, queues, ""))
	case 4:
		return remoting.NewRequest(remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: r.Topic})
	}
	req := sendRequest(remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: r.Topic, QueueID: int32(r.Queue)})
	req.Body = []byte("refused")
	return req
}
