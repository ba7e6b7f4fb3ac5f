package interop;

import static interop.Kit.*;

import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import java.util.zip.CRC32;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;

/** Scenarios that measure how fast a consumer reads stored messages. */
final class Backlog {
    static void register(Map<String, Main.Scenario> m) {
        m.put("backlog-fill", Backlog::fill);
        m.put("backlog-drain", Backlog::drain);
        m.put("backlog-numbered", Backlog::numbered);
        m.put("backlog-query", Backlog::query);
    }

    /** TOPIC COUNT: sends messages of 1 KiB. */
    static void fill(Kit k) throws Exception {
        DefaultMQProducer p = k.producer(k.group("fill"), "p1");
        for (int left = Integer.parseInt(k.args[1]); left > 0; ) {
            List<Message> batch = new ArrayList<>();
            for (; left > 0 && batch.size() < 100; left--) batch.add(new Message(k.args[0], new byte[1024]));
            p.send(batch);
        }
    }

    /** TOPIC COUNT GROUP default|unlimited: consumes in the group's mode, for three seconds at most. */
    static void drain(Kit k) throws Exception {
        int count = Integer.parseInt(k.args[1]);
        DefaultMQPushConsumer c = k.consumer(k.args[2], "c1", ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        check(callIfPresent(c, "setClientRebalance", false), "client knows pop");
        if (k.args[3].equals("unlimited")) {
            c.setPullThresholdForQueue(65535);
            c.setConsumeConcurrentlyMaxSpan(65535);
            check(callIfPresent(c, "setPopThresholdForQueue", 65535), "client has a limit for pop");
        }
        CountDownLatch first = new CountDownLatch(1), left = new CountDownLatch(count);
        c.subscribe(k.args[0], "*");
        c.registerMessageListener((MessageListenerConcurrently) (msgs, ctx) -> {
            first.countDown();
            msgs.forEach(m -> left.countDown());
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        check(first.await(60, TimeUnit.SECONDS), "the first message");
        long began = System.nanoTime(), before = left.getCount();
        left.await(3, TimeUnit.SECONDS);
        k.facts.put("rate", (before - left.getCount()) * 1_000_000_000L / (System.nanoTime() - began));
        k.facts.put("messages", count - left.getCount());
    }

    /** Returns the number with which a body begins, or -1 if the CRC-32 after it is not that of the rest. */
    static int numberOf(MessageExt m) {
        ByteBuffer body = ByteBuffer.wrap(m.getBody());
        int n = body.getInt(), sum = body.getInt();
        CRC32 crc = new CRC32();
        crc.update(body);
        return (int) crc.getValue() == sum ? n : -1;
    }

    /** TOPIC GROUP FROM TO: consumes exactly the messages with these numbers, from the group's offsets on. */
    static void numbered(Kit k) throws Exception {
        int from = Integer.parseInt(k.args[2]), to = Integer.parseInt(k.args[3]);
        DefaultMQPushConsumer c = k.consumer(k.args[1], "c1", ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setPullThresholdForQueue(8192);
        c.setConsumeConcurrentlyMaxSpan(65535);
        c.setPullThresholdSizeForQueue(32);
        c.setConsumeMessageBatchMaxSize(32);
        BitSet seen = new BitSet(to);
        long[] counts = new long[2]; // new and repeated
        CompletableFuture<Long> first = new CompletableFuture<>(), last = new CompletableFuture<>();
        c.subscribe(k.args[0], "*");
        c.registerMessageListener((MessageListenerConcurrently) (msgs, ctx) -> {
            first.complete(System.nanoTime());
            for (MessageExt m : msgs) {
                int n = numberOf(m);
                if (n < from || n >= to) {
                    last.completeExceptionally(new AssertionError("damaged or out of range: " + n + " " + m));
                    break;
                }
                synchronized (seen) {
                    counts[seen.get(n) ? 1 : 0]++;
                    seen.set(n);
                    if (counts[0] == to - from) last.complete(System.nanoTime());
                }
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        k.facts.put("ms", (last.get() - first.get()) / 1_000_000);
        k.facts.put("repeats", counts[1]);
    }

    /** TOPIC NUMBER…: finds each of these messages, and no other, by its key. */
    static void query(Kit k) throws Exception {
        DefaultMQProducer p = k.producer(k.group("query"), "p1");
        queues(p, k.args[0]);
        long slowest = 0;
        for (String n : Arrays.copyOfRange(k.args, 1, k.args.length)) {
            long began = System.nanoTime();
            List<MessageExt> found = p.queryMessage(k.args[0], "k" + n, 32, 0, Long.MAX_VALUE).getMessageList();
            slowest = Math.max(slowest, (System.nanoTime() - began) / 1_000_000);
            equal(1, found.size(), "messages with the key k" + n);
            equal(Integer.valueOf(n), numberOf(found.get(0)), "the message with the key k" + n);
        }
        k.facts.put("slowestMs", slowest);
    }
}
