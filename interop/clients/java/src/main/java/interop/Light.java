package interop;

import static interop.Kit.*;

import java.util.*;
import java.util.concurrent.*;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.store.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;

/**
 * LMQs with the requests and names of rocketmq-mqtt: one message enters the queue of its MQTT topic,
 * that of a wildcard and that of a client. A system group pulls, and each client id has its offsets.
 * "lmq ROUND" goes on where the round before it stopped, perhaps at another broker.
 */
@SuppressWarnings("deprecation")
final class Light {
    static final List<String> QUEUES = List.of("%LMQ%home%küche%", "%LMQ%home%+%#%", "%LMQ%%p2p%GID@@@lamp.1%");

    static void register(Map<String, Main.Scenario> m) { m.put("lmq", Light::round); }

    static DefaultMQPullConsumer consumer(Kit k, String group, String parent) throws Exception {
        DefaultMQPullConsumer c = k.conf(new DefaultMQPullConsumer(group), "c1");
        c.start();
        k.closers.add(c::shutdown);
        // An LMQ has no route. The client learns the broker's address from that of the parent.
        c.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory().updateTopicRouteInfoFromNameServer(parent);
        return c;
    }

    static void round(Kit k) throws Exception {
        long first = 2 * Long.parseLong(k.args[0]);
        String parent = k.topic("lmq");
        DefaultMQProducer p = k.producer(k.group("lmqp"), "p1");
        DefaultMQPullConsumer puller = consumer(k, "CID_RMQ_SYS_LMQ_PULL", parent);
        var factory = puller.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory();
        MessageQueue awaited = new MessageQueue(QUEUES.get(0), "broker-a", 0);
        equal(PullStatus.NO_NEW_MSG, puller.pull(awaited, "*", first, 1).getPullStatus(), "before the send");
        FutureTask<PullResult> held = new FutureTask<>(() -> puller.pullBlockIfNotFound(awaited, "*", first, 1));
        new Thread(held).start();
        for (long i = first; i < first + 2; i++) {
            p.send(msg(parent, "MQTT", "k", "for no LMQ"));
            Message m = msg(parent, "MQTT", "k", "m" + i);
            m.getProperties().put("INNER_MULTI_DISPATCH", String.join(",", QUEUES));
            p.send(m);
        }
        equal("m" + first, text(held.get(15, TimeUnit.SECONDS).getMsgFoundList().get(0)), "the held pull");
        for (String name : QUEUES) {
            MessageQueue q = new MessageQueue(name, "broker-a", 0);
            await(10, "the end of " + name, () -> Pull.max(puller, q) == first + 2);
            PullResult r = puller.pull(q, "*", first, 32);
            equal(first + 2, r.getNextBeginOffset(), "next");
            MessageExt last = r.getMsgFoundList().get(1);
            equal("m" + (first + 1), text(last), "body");
            equal("" + (first + 1), last.getProperty("INNER_MULTI_QUEUE_OFFSET").split(",")[QUEUES.indexOf(name)], "offset");
            equal(PullStatus.OFFSET_ILLEGAL, puller.pull(q, "*", 1000, 1).getPullStatus(), "beyond the end");
            for (String group : List.of("%LMQ%GID@@@lamp.1", puller.getConsumerGroup())) {
                var offsets = new RemoteBrokerOffsetStore(factory, group);
                equal(first, offsets.readOffset(q, ReadOffsetType.READ_FROM_STORE), group + " in " + name);
                offsets.updateConsumeOffsetToBroker(q, first + 2, false);
            }
        }
    }
}
