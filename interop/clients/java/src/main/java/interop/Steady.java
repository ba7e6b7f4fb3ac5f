package interop;

import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * interop.Steady NAMESRV BROKER_NAME…
 *
 * Producers and push consumers with default settings, which work until standard input has
 * a line (the producers) and until it ends (the consumers). Each stream has a topic and a
 * group of its name. The program judges nothing: it prints what happens, as
 * "MILLIS STREAM EVENT REST"; interop/cluster/ledger_test.go lists the events.
 *
 * With INTEROP_STREAM there is only one plain stream, of that name. RMQ_ACCESS_KEY and
 * RMQ_SECRET_KEY name a user. With INTEROP_NO_WAIT every second message has WAIT=false.
 */
public final class Steady {
    static final int KEYS = 8;
    static long paceMillis = 100;

    static String namesrv;
    static List<String> brokerNames;
    /** With INTEROP_ONLY_CONSUME the program is a further member of the groups, and sends nothing. */
    static volatile boolean stopping = System.getenv("INTEROP_ONLY_CONSUME") != null;
    static final ScheduledExecutorService watcher = Executors.newSingleThreadScheduledExecutor();

    interface Send { SendResult send(Message m, int n) throws Exception; }

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        namesrv = args[0];
        brokerNames = Arrays.asList(args).subList(1, args.length);
        String only = System.getenv("INTEROP_STREAM");
        if (only != null) {
            consumeOnceWarm(only);
            DefaultMQProducer p = start(new DefaultMQProducer(only, signer()));
            produce(only, p, (m, n) -> p.send(m));
            obeyInput();
        }
        for (String stream : List.of("plain", "ordered", "delayed", "retried", "transaction")) consumeOnceWarm(stream);

        DefaultMQProducer plain = start(new DefaultMQProducer("plain", signer()));
        TransactionMQProducer transactional = new TransactionMQProducer("transaction", signer());
        transactional.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object arg) { return outcome(m); }
            public LocalTransactionState checkLocalTransaction(MessageExt m) { return outcome(m); }
        });
        start(transactional);

        produce("plain", plain, (m, n) -> plain.send(m));
        produce("retried", plain, (m, n) -> plain.send(m));
        produce("ordered", plain, (m, n) -> plain.send(m, (queues, message, key) -> queues.get((int) key % queues.size()), n % KEYS));
        produce("delayed", plain, (m, n) -> {
            m.setDelayTimeLevel(1);
            return plain.send(m);
        });
        produce("transaction", transactional, (m, n) -> {
            if (outcome(m) == LocalTransactionState.ROLLBACK_MESSAGE) say("transaction", "withdrawn", n);
            return transactional.sendMessageInTransaction(m, null);
        });
        if (System.getenv("INTEROP_ASYNC") != null) {
            consume("async");
            produce("async", plain, (m, n) -> sendAsync(plain, m));
        }

        obeyInput();
    }

    /** Returns null without a user. Version 4 has these classes in rocketmq-acl, which only such a run needs. */
    static RPCHook signer() throws ReflectiveOperationException {
        String user = System.getenv("RMQ_ACCESS_KEY");
        if (user == null) return null;
        Object credentials = Class.forName("org.apache.rocketmq.acl.common.SessionCredentials")
            .getConstructor(String.class, String.class).newInstance(user, System.getenv("RMQ_SECRET_KEY"));
        return (RPCHook) Class.forName("org.apache.rocketmq.acl.common.AclClientRPCHook").getConstructor(credentials.getClass()).newInstance(credentials);
    }

    static void obeyInput() throws IOException {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        in.readLine();
        stopping = true;
        while (in.readLine() != null) { }
        Runtime.getRuntime().halt(0);
    }

    /** Unlike a synchronous send, this one is not repeated after a refusal. */
    static SendResult sendAsync(DefaultMQProducer p, Message m) throws Exception {
        CompletableFuture<SendResult> result = new CompletableFuture<>();
        p.send(m, new SendCallback() {
            public void onSuccess(SendResult r) { result.complete(r); }
            public void onException(Throwable e) { result.completeExceptionally(e); }
        });
        return result.get();
    }

    static LocalTransactionState outcome(Message m) {
        return Integer.parseInt(Kit.text(m)) % 5 == 4 ? LocalTransactionState.ROLLBACK_MESSAGE : LocalTransactionState.COMMIT_MESSAGE;
    }

    static DefaultMQProducer start(DefaultMQProducer p) throws Exception {
        p.setNamesrvAddr(namesrv);
        p.start();
        return p;
    }

    /** Sends the numbers from 0, each once. */
    static void produce(String stream, DefaultMQProducer p, Send send) {
        watch(stream, "sends-to", p);
        new Thread(() -> {
            for (int n = 0; !stopping; n++) {
                try {
                    Message m = new Message(stream, Kit.bytes("" + n));
                    m.setWaitStoreMsgOK(n % 2 == 0 || System.getenv("INTEROP_NO_WAIT") == null);
                    SendStatus status = send.send(m, n).getSendStatus();
                    say(stream, status == SendStatus.SEND_OK ? "acked" : "doubtful", n);
                    if (status != SendStatus.SEND_OK) say(stream, "send-error", status);
                } catch (Exception e) {
                    say(stream, "send-error", e + ": " + e.getCause());
                }
                LockSupport.parkNanos(paceMillis * 1_000_000);
            }
            say(stream, "stopped", "");
        }).start();
    }

    /** On a busy machine, a cold JVM takes longer for its first connection than the client waits for a route. */
    static void consumeOnceWarm(String stream) throws Exception {
        for (int attempt = 1; ; attempt++) {
            try {
                consume(stream);
                return;
            } catch (IllegalStateException e) {
                if (attempt == 5) throw e;
            }
        }
    }

    /** The consumer of the stream "retried" sends each message back once. */
    static void consume(String stream) throws Exception {
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(signer());
        c.setConsumerGroup(stream);
        c.setNamesrvAddr(namesrv);
        c.subscribe(stream, "*");
        if (stream.equals("ordered")) {
            c.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                say(stream, "got", Kit.text(messages.get(0)));
                return ConsumeOrderlyStatus.SUCCESS;
            });
        } else {
            c.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                if (stream.equals("retried") && messages.get(0).getReconsumeTimes() == 0) return ConsumeConcurrentlyStatus.RECONSUME_LATER;
                say(stream, "got", Kit.text(messages.get(0)));
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
        }
        try {
            c.start();
        } catch (IllegalStateException e) {
            c.shutdown(); // it runs all the same, and would share the queues with the next attempt
            throw e;
        }
        watch(stream, "reads-at", c);
    }

    /** Prints the masters in a client's route whenever they change. */
    static void watch(String stream, String event, ClientConfig client) {
        MQClientInstance instance = MQClientManager.getInstance().getOrCreateMQClientInstance(client);
        String[] last = {""};
        watcher.scheduleWithFixedDelay(() -> {
            StringJoiner masters = new StringJoiner(" ");
            for (String name : brokerNames) masters.add(Objects.toString(instance.findBrokerAddressInPublish(name), "none"));
            if (!masters.toString().equals(last[0])) say(stream, event, last[0] = masters.toString());
        }, 0, 50, TimeUnit.MILLISECONDS);
    }

    static synchronized void say(String stream, String event, Object rest) {
        System.out.println(System.currentTimeMillis() + " " + stream + " " + event + " " + rest.toString().replace('\n', ' '));
    }
}
