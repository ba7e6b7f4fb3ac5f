package interop;

import java.util.*;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;

/**
 * interop.Move NAMESRV STREAM…
 *
 * Steady for a cluster that moves to other brokers: without order, at a lower rate, and with
 * messages that stay at their broker for a while. The streams "timer" and "popped" need 5.x.
 */
public final class Move {
    static final int ROUTE_MILLIS = 5000;
    /** The tests give this level the same time as the timers. */
    static final int LONG_LEVEL = 18;
    static final String TIMER_SECONDS = "40";
    static final long INVISIBLE_MILLIS = 10_000;

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Steady.namesrv = args[0];
        Steady.brokerNames = List.of();
        Steady.paceMillis = 300;
        List<String> streams = Arrays.asList(args).subList(1, args.length);
        for (String stream : streams) consume(stream);

        DefaultMQProducer plain = Steady.start(hasten(new DefaultMQProducer("plain")));
        plain.setSendMsgTimeout(10_000); // the machine may be busy
        TransactionMQProducer transactional = hasten(new TransactionMQProducer("transaction"));
        transactional.setSendMsgTimeout(10_000);
        transactional.setTransactionListener(new TransactionListener() {
            /** Every other transaction stays open until the broker asks. */
            public LocalTransactionState executeLocalTransaction(Message m, Object n) { return (int) n % 2 == 0 ? Steady.outcome(m) : LocalTransactionState.UNKNOW; }
            public LocalTransactionState checkLocalTransaction(MessageExt m) { return Steady.outcome(m); }
        });
        Steady.start(transactional);

        for (String stream : streams) {
            Steady.produce(stream, plain, (m, n) -> {
                if (stream.equals("async")) return Steady.sendAsync(plain, m);
                if (stream.equals("delayed")) m.setDelayTimeLevel(LONG_LEVEL);
                if (stream.equals("timer")) MessageAccessor.putProperty(m, "TIMER_DELAY_SEC", TIMER_SECONDS);
                if (!stream.equals("transaction")) return plain.send(m);
                if (Steady.outcome(m) == LocalTransactionState.ROLLBACK_MESSAGE) Steady.say(stream, "withdrawn", n);
                return transactional.sendMessageInTransaction(m, n);
            });
        }
        Steady.obeyInput();
    }

    static <T extends ClientConfig> T hasten(T client) {
        client.setPollNameServerInterval(ROUTE_MILLIS);
        client.setHeartbeatBrokerInterval(ROUTE_MILLIS);
        client.setMqClientApiTimeout(15_000); // a cold client on a busy machine
        return client;
    }

    /** The consumers of the streams "retried" and "popped" fail each message once. */
    static void consume(String stream) throws Exception {
        DefaultMQPushConsumer c = hasten(new DefaultMQPushConsumer(stream));
        c.setNamesrvAddr(Steady.namesrv);
        c.subscribe(stream, "*");
        if (stream.equals("popped")) { // 4.x lacks these methods
            c.getClass().getMethod("setClientRebalance", boolean.class).invoke(c, false);
            c.getClass().getMethod("setPopInvisibleTime", long.class).invoke(c, INVISIBLE_MILLIS);
        }
        boolean failsOnce = stream.equals("retried") || stream.equals("popped");
        c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            if (failsOnce && messages.get(0).getReconsumeTimes() == 0) return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            Steady.say(stream, "got", Kit.text(messages.get(0)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
    }
}
