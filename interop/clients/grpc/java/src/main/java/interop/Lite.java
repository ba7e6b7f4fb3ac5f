package interop;

import static interop.Main.*;

import java.nio.file.*;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.stream.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.producer.*;

/** Priority and lite topics. A body begins with the name of its lite topic, which is one letter. */
final class Lite {
    /** The directory through which a test learns when to kill the master, or null. */
    static final String FAIL_OVER = System.getenv("RMQ_FAIL_OVER");

    static void register(Map<String, Scenario> all) {
        all.put("priority", () -> priority("priority"));
        all.put("lite", () -> subscriptions("lite"));
        all.put("litedlq", () -> deadLetter("litedlq"));
        all.put("liteexclusive", () -> exclusive("liteexclusive"));
        all.put("liteoffset", () -> offset("liteoffset"));
    }

    static void await(Callable<Boolean> done, Callable<String> state) throws Exception {
        for (long end = System.nanoTime() + 150_000_000_000L; !done.call(); Thread.sleep(50)) {
            check(System.nanoTime() < end, state.call());
        }
    }

    /** Creates a file and waits until the test has replaced the master and deleted the file. */
    static void failOver(String s) throws Exception {
        if (FAIL_OVER != null) {
            Path mark = Files.createFile(Path.of(FAIL_OVER, topic(s)));
            await(() -> !Files.exists(mark), () -> "no fail-over");
        }
    }

    static void send(Producer p, String s, String bodies) throws Exception {
        for (String b : bodies.split(" ")) { p.send(msg(s, b).setLiteTopic(b.substring(0, 1)).build()); }
    }

    /** A consumer that refuses the bodies which end in an exclamation mark. */
    static LitePushConsumer consumer(String s, Log l, String... liteTopics) throws Exception {
        LitePushConsumer c = P.newLitePushConsumerBuilder().setClientConfiguration(config()).setConsumerGroup(group(s))
            .bindTopic(topic(s)).setMessageListener(m -> {
                check(m.getTopic().equals(topic(s)) && body(m).startsWith(m.getLiteTopic().get()), "" + m);
                l.add(m);
                return body(m).endsWith("!") ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
            }).build();
        for (String name : liteTopics) { c.subscribeLite(name); }
        return c;
    }

    /** Waits for exactly these deliveries, in order within each lite topic. A fail-over may repeat some. */
    static void expect(Log l, String want) throws Exception {
        Callable<String> got = () -> (FAIL_OVER == null ? l.list().stream() : l.list().stream().distinct())
            .sorted(Comparator.comparing(b -> b.charAt(0))).collect(Collectors.joining(" "));
        await(() -> got.call().length() >= want.length(), () -> "only " + got.call() + " of " + want);
        check(got.call().equals(want), "got " + got.call() + ", want " + want);
    }

    static String priority(String s) throws Exception {
        try (Producer p = producer(null, topic(s)); SimpleConsumer c = simple(s, FilterExpression.SUB_ALL, 5)) {
            for (String b : "2a 7a 1a 3a 0a 2b 1b 0b".split(" ")) { p.send(msg(s, b).setPriority(b.charAt(0) - '0').build()); }
            StringJoiner got = new StringJoiner(" ");
            for (int round = 0; round < 4; round++) {
                if (round == 1) { failOver(s); }
                for (var m : receive(c, 2, 120, 60)) {
                    check(m.getPriority().get() == body(m).charAt(0) - '0', "priority of " + m);
                    got.add(body(m));
                    c.ack(m);
                }
            }
            check(got.toString().equals("7a 3a 2a 2b 1a 1b 0a 0b"), "got " + got);
            return "";
        }
    }

    static String subscriptions(String s) throws Exception {
        Log one = new Log(), two = new Log();
        try (Producer p = producer(null, topic(s)); LitePushConsumer first = consumer(s, one, "a", "b"); LitePushConsumer second = consumer(s, two, "c")) {
            send(p, s, "d0 a0 b0 c0 a1 d1 b1 a2");
            expect(one, "a0 a1 a2 b0 b1");
            expect(two, "c0");
            failOver(s);
            long began = System.nanoTime();
            send(p, s, "c1");
            expect(two, "c0 c1");
            long took = (System.nanoTime() - began) / 1_000_000;
            first.unsubscribeLite("b");
            first.subscribeLite("d");
            send(p, s, "b2 a3");
            expect(one, "a0 a1 a2 a3 b0 b1 d0 d1");
            String code = failure(() -> p.send(msg(s, "x").setLiteTopic("a/b").build()));
            check("40020".equals(code), "an illegal name: " + code);
            return "delivered after " + took + " ms";
        }
    }

    static String deadLetter(String s) throws Exception {
        Log l = new Log();
        try (Producer p = producer(null, topic(s)); LitePushConsumer c = consumer(s, l, "a")) {
            send(p, s, "a0! a1");
            expect(l, "a0! a0! a1");
            send(p, s, "a2");
            expect(l, "a0! a0! a1 a2");
            return "";
        }
    }

    static String exclusive(String s) throws Exception {
        Log one = new Log(), two = new Log();
        try (Producer p = producer(null, topic(s)); LitePushConsumer first = consumer(s, one, "a", "b")) {
            send(p, s, "a0");
            expect(one, "a0");
            try (LitePushConsumer second = consumer(s, two, "a")) {
                await(() -> first.getLiteTopicSet().equals(Set.of("b")), () -> "the first client has " + first.getLiteTopicSet());
                send(p, s, "a1 a2 b0");
                expect(two, "a1 a2");
                expect(one, "a0 b0");
                return "";
            }
        }
    }

    static String offset(String s) throws Exception {
        Log l = new Log();
        try (Producer p = producer(null, topic(s)); LitePushConsumer c = consumer(s, l)) {
            send(p, s, "b0 c0 a0 a1 a2");
            c.subscribeLite("a", OffsetOption.ofOffset(1));
            expect(l, "a1 a2");
            c.subscribeLite("b", OffsetOption.MAX_OFFSET);
            c.subscribeLite("c", OffsetOption.MIN_OFFSET);
            send(p, s, "b1");
            expect(l, "a1 a2 b1 c0");
            return "";
        }
    }
}
