package gantry.look;

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Base64;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Runs many mqadmin commands in one JVM. Each line of input has the arguments of one, with tabs
 * between them; the line "clients" starts the clients that the commands look at. Each is answered
 * by "done,OUT,ERR" with both outputs in Base64.
 */
public class Mqadmin {
    static final String TOPIC = "T_admin";

    public static void main(String[] unused) throws Exception {
        PrintStream answers = System.out;
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] args = line.split("\t");
            ByteArrayOutputStream out = new ByteArrayOutputStream(), err = new ByteArrayOutputStream();
            System.setOut(new PrintStream(out, true, "UTF-8"));
            System.setErr(new PrintStream(err, true, "UTF-8"));
            Thread command = new Thread(() -> run(args));
            command.start();
            while (command.isAlive() && !(args[0].equals("clusterRT") && out.toString().matches("(?s).*broker-a.*\n"))) {
                command.join(20);
            }
            String answer = "done," + encode(out) + "," + encode(err);
            while (command.isAlive()) { // clusterRT never ends by itself
                command.interrupt();
                command.join(500);
            }
            answers.println(answer);
        }
        Runtime.getRuntime().halt(0);
    }

    static String encode(ByteArrayOutputStream text) {
        return Base64.getEncoder().encodeToString(text.toByteArray());
    }

    static void run(String[] args) {
        try {
            if (args[0].equals("clients")) {
                startClients();
                return;
            }
            // Some commands keep their stopped client; main0 makes new ones if the list is empty.
            for (Field f : MQAdminStartup.class.getDeclaredFields()) {
                if (f.getType() == List.class) {
                    f.setAccessible(true);
                    ((List<?>) f.get(null)).clear();
                }
            }
            MQAdminStartup.main0(args, null);
        } catch (Exception e) {
            e.printStackTrace();
        }
    }

    static void startClients() throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer("G_admin_producer");
        producer.setInstanceName("rp");
        producer.setHeartbeatBrokerInterval(1000);
        producer.setSendMsgTimeout(60_000);
        producer.setMqClientApiTimeout(60_000);
        producer.start();
        for (int i = 0; i < 8; i++) {
            Message m = new Message(TOPIC, i % 2 == 0 ? "TagA" : "TagB", "k" + i, ("resident" + i).getBytes("UTF-8"));
            producer.send(m, new MessageQueue(TOPIC, "broker-a", i % 4));
        }
        consume("G_admin", "rc", "CLUSTERING");
        consume("G_admin_broadcast", "rb", "BROADCASTING");
    }

    static void consume(String group, String instance, String model) throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group);
        consumer.setClientIP("127.0.0.1");
        consumer.setInstanceName(instance);
        consumer.setMqClientApiTimeout(60_000);
        consumer.setPersistConsumerOffsetInterval(200);
        consumer.setPollNameServerInterval(500);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        Class<?> models = consumer.getMessageModel().getDeclaringClass(); // its package differs by version
        Method setModel = DefaultMQPushConsumer.class.getMethod("setMessageModel", models);
        setModel.invoke(consumer, models.getField(model).get(null));
        consumer.subscribe(TOPIC, "*");
        CountDownLatch all = new CountDownLatch(8);
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            all.countDown();
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        all.await();
    }
}
