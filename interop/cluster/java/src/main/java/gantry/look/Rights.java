package gantry.look;

import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentSkipListSet;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * Rights NAMESRV works as worker01, which may use the topic Orders and the group billing, and tries
 * what it may not. It prints "step NAME: OUTCOME" for each step.
 */
public class Rights {
    static final RPCHook WORKER = new AclClientRPCHook(new SessionCredentials("worker01", "workersecret"));
    static String namesrv;

    public static void main(String[] args) throws Exception {
        namesrv = args[0];
        TransactionMQProducer p = producer(WORKER);
        step("send", () -> p.send(message("Orders", "one")).getSendStatus());
        step("batch", () -> p.send(Arrays.asList(message("Orders", "two"), message("Orders", "again"))).getSendStatus());
        step("transaction", () -> p.sendMessageInTransaction(message("Orders", "checked"), null).getSendStatus());
        step("unsigned", () -> producer(null).send(message("Orders", "unsigned")));
        step("wrong secret", () -> producer(new AclClientRPCHook(new SessionCredentials("worker01", "wrong"))).send(message("Orders", "wrong")));
        step("send elsewhere", () -> p.send(message("Payroll", "x")));
        step("batch elsewhere", () -> p.send(Arrays.asList(message("Payroll", "x"), message("Payroll", "y"))));
        step("pull elsewhere", () -> pull("billing", "Payroll"));
        step("pull as another", () -> pull("other", "Orders"));
        step("consume", Rights::consume);
        step("query", () -> new String(p.queryMessage("Orders", "one", 1, 0, Long.MAX_VALUE).getMessageList().get(0).getBody()));
        Runtime.getRuntime().halt(0);
    }

    static void step(String name, Callable<Object> action) {
        Object outcome;
        try {
            outcome = action.call();
        } catch (Exception e) {
            outcome = (e.getCause() == null ? e : e.getCause()).getMessage();
        }
        System.out.println("step " + name + ": " + outcome);
    }

    static Message message(String topic, String text) {
        return new Message(topic, "gr\u00fc\u00df", text, text.getBytes());
    }

    static <C extends ClientConfig> C configured(C client) {
        client.setNamesrvAddr(namesrv);
        client.setHeartbeatBrokerInterval(500);
        client.setPollNameServerInterval(500);
        client.setMqClientApiTimeout(60_000);
        return client;
    }

    static TransactionMQProducer producer(RPCHook hook) throws Exception {
        TransactionMQProducer p = configured(new TransactionMQProducer("ordering", hook));
        p.setSendMsgTimeout(60_000);
        p.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object arg) {
                return LocalTransactionState.UNKNOW;
            }

            public LocalTransactionState checkLocalTransaction(MessageExt m) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        p.start();
        return p;
    }

    static Object pull(String group, String topic) throws Exception {
        DefaultMQPullConsumer c = configured(new DefaultMQPullConsumer(group, WORKER));
        c.start();
        try {
            return c.pull(new MessageQueue(topic, "broker-a", 0), "*", 0, 1, 60_000);
        } finally {
            c.shutdown();
        }
    }

    /** Consumes four messages, one of them at the second attempt. */
    static Object consume() throws Exception {
        Set<String> got = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer c = configured(new DefaultMQPushConsumer("billing", WORKER, new AllocateMessageQueueAveragely()));
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.subscribe("Orders", "*");
        c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            MessageExt m = messages.get(0);
            if (m.getKeys().equals("again") && m.getReconsumeTimes() == 0) {
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            }
            got.add(m.getKeys());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        for (int i = 0; i < 1200 && got.size() < 4; i++) {
            Thread.sleep(100);
        }
        return got;
    }
}
