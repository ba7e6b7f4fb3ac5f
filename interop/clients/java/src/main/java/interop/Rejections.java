package interop;

import static interop.Kit.*;

import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;

/** Clients that meet a broker whose slave hangs. The driver creates the topics. */
final class Rejections {
    /** The default timeout of a producer, for all attempts of a send. */
    static final int SEND_TIMEOUT = new DefaultMQProducer().getSendMsgTimeout();

    static void register(Map<String, Main.Scenario> m) {
        m.put("offset-in-switchover", Rejections::offsetInSwitchover);
        m.put("send-beside-hanging-slave", Rejections::send);
        m.put("half-beside-hanging-slave", Rejections::half);
    }

    /** The group has read 5 of 25 messages when a lite pull consumer takes the queue from a paused master. */
    static void offsetInSwitchover(Kit k) throws Exception {
        String t = k.topic("switchover");
        DefaultMQProducer p = k.producer(k.group("switchoverp"), "p1");
        k.fill(p, t, 25, "m");
        DefaultLitePullConsumer c = k.conf(new DefaultLitePullConsumer(k.group("switchover")), "c1");
        c.start();
        k.closers.add(c::shutdown);
        Collection<MessageQueue> queues = c.fetchMessageQueues(t);
        c.offsetForTimestamp(queues.iterator().next(), 0L); // the client connects before the switchover
        k.pause("switch");
        c.assign(queues);
        k.pause("assigned");
        SortedSet<String> got = new TreeSet<>();
        long end = System.currentTimeMillis() + 45_000; // beyond the next route
        while (got.size() < 20 && System.currentTimeMillis() < end) {
            for (MessageExt m : c.poll(500)) got.add(text(m));
        }
        equal(range("m", 5, 25), got, "the unread messages");
    }

    /** Each send that meets the broker with the hanging slave is retried at the other one. */
    static void send(Kit k) throws Exception {
        String t = k.topic("hanging");
        DefaultMQProducer p = k.producer(k.group("hanging"), "p1");
        List<MessageQueue> queues = queues(p, t);
        equal(2, queues.size(), "queues");
        for (MessageQueue q : queues) p.send(msg(t, null, null, "warm"), q);
        p.setSendMsgTimeout(SEND_TIMEOUT);
        k.pause("hang");
        long slowest = 0;
        for (int i = 0; i < 4; i++) {
            long began = System.currentTimeMillis();
            SendResult r = p.send(msg(t, null, null, "m" + i));
            slowest = Math.max(slowest, System.currentTimeMillis() - began);
            equal(SendStatus.SEND_OK, r.getSendStatus(), "status");
            equal("broker-b", r.getMessageQueue().getBrokerName(), "broker");
        }
        k.pause("continue"); // the shutdown would wait for the slave
        check(slowest > 1000, "no send has waited for the slave");
        k.facts.put("slowestMs", slowest);
    }

    /** All three attempts of a half message fail. The checker knows nothing of them. */
    static void half(Kit k) throws Exception {
        String t = k.topic("half");
        AtomicInteger executed = new AtomicInteger();
        TransactionMQProducer p = k.conf(new TransactionMQProducer(k.group("half")), "p1");
        p.setSendMsgTimeout(15_000); // time for every attempt
        p.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object arg) {
                executed.incrementAndGet();
                return LocalTransactionState.COMMIT_MESSAGE;
            }

            public LocalTransactionState checkLocalTransaction(MessageExt m) { return LocalTransactionState.UNKNOW; }
        });
        p.start();
        k.closers.add(p::shutdown);
        queues(p, t);
        k.pause("hang");
        try {
            check(false, "the send has returned " + p.sendMessageInTransaction(msg(t, null, null, "m"), null));
        } catch (MQClientException e) {
            check(String.valueOf(e.getCause()).contains("Send [3] times"), "the failure: " + e.getCause());
        }
        k.pause("continue");
        equal(0, executed.get(), "local transactions");
    }
}
