import com.alibaba.rocketmq.client.consumer.*;
import com.alibaba.rocketmq.client.consumer.listener.*;
import com.alibaba.rocketmq.client.exception.MQClientException;
import com.alibaba.rocketmq.client.producer.*;
import com.alibaba.rocketmq.common.consumer.ConsumeFromWhere;
import com.alibaba.rocketmq.common.message.*;
import com.alibaba.rocketmq.common.protocol.heartbeat.MessageModel;
import java.util.*;
import java.util.concurrent.*;

/** Java 3.2.6 and 3.5.8, which have no batches, and under other package names 4.x. The argument is the name server. */
public class Main {
    static String namesrv;

    public static void main(String[] args) {
        namesrv = args[0];
        try {
            run();
        } catch (Throwable e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }

    static void run() throws Exception {
        DefaultMQProducer producer = start(new DefaultMQProducer("producers"));
        awaitRoute(producer);
        String large = "x".repeat(5000); // the client compresses it
        SendResult first = producer.send(message("send", "sync"));
        producer.send(new Message("send", large.getBytes()));
        producer.sendOneway(message("send", "oneway"));
        CompletableFuture<SendResult> sent = new CompletableFuture<>();
        producer.send(message("send", "async"), new SendCallback() {
            public void onSuccess(SendResult result) { sent.complete(result); }
            public void onException(Throwable e) { sent.completeExceptionally(e); }
        });
        equal(SendStatus.SEND_OK, sent.get().getSendStatus());
        expect(consumer("send", "*"), "async", "oneway", "sync", large);

        for (String body : List.of("a", "b", "c")) {
            producer.send(message("tags", body));
            producer.send(message("orderly", body));
        }
        expect(consumer("tags", "a || c"), "a", "c");

        BlockingQueue<String> ordered = new LinkedBlockingQueue<>();
        DefaultMQPushConsumer orderly = consumer("orderly", "*");
        orderly.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            messages.forEach(m -> ordered.add(new String(m.getBody())));
            return ConsumeOrderlyStatus.SUCCESS;
        });
        orderly.start();
        equal("abc", ordered.take() + ordered.take() + ordered.take());
        System.out.println("pass orderly");

        Message delayed = message("delay", "a");
        delayed.setDelayTimeLevel(1);
        producer.send(delayed);
        expect(consumer("delay", "*"), "a");

        producer.send(message("retry", "fails-once"));
        expect(consumer("retry", "*"), "fails-once", "fails-once");

        producer.send(message("broadcast", "a"));
        DefaultMQPushConsumer broadcast = consumer("broadcast", "*");
        broadcast.setMessageModel(MessageModel.BROADCASTING);
        expect(broadcast, "a");

        DefaultMQPullConsumer puller = new DefaultMQPullConsumer("pull");
        puller.setNamesrvAddr(namesrv);
        puller.start();
        MessageQueue queue = first.getMessageQueue();
        equal(4, puller.pull(queue, "*", 0, 32).getMsgFoundList().size());
        equal(List.of(0L, 4L, 0L), List.of(puller.minOffset(queue), puller.maxOffset(queue), puller.searchOffset(queue, 1)));
        System.out.println("pass pull");

        equal("sync", new String(producer.queryMessage("send", "key-sync", 32, 0, Long.MAX_VALUE).getMessageList().get(0).getBody()));
        System.out.println("pass query");

        TransactionMQProducer transactions = new TransactionMQProducer("transactions");
        transactions.setTransactionCheckListener(m -> LocalTransactionState.COMMIT_MESSAGE);
        start(transactions);
        for (LocalTransactionState state : List.of(LocalTransactionState.ROLLBACK_MESSAGE, LocalTransactionState.COMMIT_MESSAGE, LocalTransactionState.UNKNOW)) {
            transactions.sendMessageInTransaction(message("transaction", state.name()), (m, arg) -> state, null);
        }
        expect(consumer("transaction", "*"), "COMMIT_MESSAGE", "UNKNOW");
    }

    static <P extends DefaultMQProducer> P start(P producer) throws Exception {
        producer.setNamesrvAddr(namesrv);
        producer.setSendMsgTimeout(30_000);
        producer.start();
        return producer;
    }

    /** On a busy machine the first request misses a fixed limit of 3 s, and a send would then take the template's queues. */
    static void awaitRoute(DefaultMQProducer producer) throws InterruptedException {
        while (true) {
            try {
                producer.fetchPublishMessageQueues("send");
                return;
            } catch (MQClientException e) {
                Thread.sleep(1000);
            }
        }
    }

    static Message message(String topic, String body) {
        return new Message(topic, body, "key-" + body, body.getBytes());
    }

    /** Returns a consumer, not yet started, whose group has the name of its topic. */
    static DefaultMQPushConsumer consumer(String topic, String tags) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic);
        consumer.setNamesrvAddr(namesrv);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(topic, tags);
        return consumer;
    }

    /** Takes as many messages as are wanted, and compares their sorted bodies. */
    static void expect(DefaultMQPushConsumer consumer, String... want) throws Exception {
        BlockingQueue<String> received = new LinkedBlockingQueue<>();
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            String body = new String(messages.get(0).getBody());
            received.add(body);
            boolean fails = body.equals("fails-once") && messages.get(0).getReconsumeTimes() == 0;
            return fails ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        List<String> got = new ArrayList<>();
        while (got.size() < want.length) {
            got.add(received.take());
        }
        Collections.sort(got);
        equal(List.of(want), got);
        System.out.println("pass " + consumer.getConsumerGroup());
    }

    static void equal(Object want, Object got) {
        if (!want.equals(got)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }
}
