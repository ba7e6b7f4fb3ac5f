package interop;

import java.io.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/**
 * interop.Steady ENDPOINTS
 *
 * The counterpart of the remoting client's Steady: a producer, a simple consumer and two
 * push consumers with default settings, which print what happens to them.
 */
public final class Steady {
    static final int KEYS = 8;
    static final long PACE_MILLIS = 100;

    /** With INTEROP_ONLY_CONSUME the program is a further member of the groups, and sends nothing. */
    static volatile boolean stopping = System.getenv("INTEROP_ONLY_CONSUME") != null;

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        ClientConfiguration config = Main.withUser(ClientConfiguration.newBuilder().setEndpoints(args[0]));
        // With INTEROP_UNORDERED there is no FIFO stream.
        boolean ordered = System.getenv("INTEROP_UNORDERED") == null;
        for (String stream : ordered ? List.of("grpc-push", "grpc-fifo") : List.of("grpc-push")) {
            Main.P.newPushConsumerBuilder().setClientConfiguration(config).setConsumerGroup(stream)
                .setSubscriptionExpressions(Map.of(stream, FilterExpression.SUB_ALL)).setMessageListener(m -> {
                    say(stream, "got", Main.body(m));
                    return ConsumeResult.SUCCESS;
                }).build();
        }
        SimpleConsumer simple = Main.P.newSimpleConsumerBuilder().setClientConfiguration(config).setConsumerGroup("grpc-simple")
            .setAwaitDuration(Duration.ofSeconds(5)).setSubscriptionExpressions(Map.of("grpc-simple", FilterExpression.SUB_ALL)).build();
        // Each receive waits at one broker name, so several run at once.
        for (int i = 0; i < 4; i++) new Thread(() -> receive("grpc-simple", simple)).start();

        String[] streams = ordered ? new String[] {"grpc-simple", "grpc-push", "grpc-fifo"} : new String[] {"grpc-simple", "grpc-push"};
        Producer producer = Main.P.newProducerBuilder().setClientConfiguration(config).setTopics(streams).build();
        for (String stream : streams) new Thread(() -> produce(stream, producer)).start();

        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        in.readLine();
        stopping = true;
        while (in.readLine() != null) { }
        Runtime.getRuntime().halt(0);
    }

    /** Sends the numbers from 0, each once. */
    static void produce(String stream, Producer producer) {
        for (int n = 0; !stopping; n++) {
            MessageBuilder m = Main.P.newMessageBuilder().setTopic(stream).setBody(("" + n).getBytes(StandardCharsets.UTF_8));
            if (stream.equals("grpc-fifo")) m.setMessageGroup("key" + n % KEYS);
            try {
                producer.send(m.build());
                say(stream, "acked", n);
            } catch (Exception e) {
                say(stream, "send-error", e);
            }
            LockSupport.parkNanos(PACE_MILLIS * 1_000_000);
        }
        say(stream, "stopped", "");
    }

    static void receive(String stream, SimpleConsumer consumer) {
        for (;;) {
            try {
                for (MessageView m : consumer.receive(16, Duration.ofSeconds(10))) {
                    say(stream, "got", Main.body(m));
                    consumer.ack(m);
                }
            } catch (Exception e) {
                say(stream, "read-error", e);
                LockSupport.parkNanos(PACE_MILLIS * 1_000_000);
            }
        }
    }

    static synchronized void say(String stream, String event, Object rest) {
        System.out.println(System.currentTimeMillis() + " " + stream + " " + event + " " + rest.toString().replace('\n', ' '));
    }
}
