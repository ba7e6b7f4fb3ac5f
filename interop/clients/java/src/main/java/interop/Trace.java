package interop;

import static interop.Kit.*;

import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;

final class Trace {
    /**
     * Tracing clients send a batch and a message that fails until it is a dead letter.
     * The scenario then pauses, and the driver reads the trace.
     */
    static void run(Kit k) throws Exception {
        String t = k.topic("trace");
        DefaultMQProducer p = k.conf(new DefaultMQProducer(k.group("tracep"), true, null), "p1");
        p.setSendMsgTimeout(30000);
        p.start();
        k.closers.add(p::shutdown);
        p.send(msg(t, "a", "failing", "fail"));
        queues(p, t);
        p.send(List.of(msg(t, "a", "first", "ok"), msg(t, "a", "second", "ok")));

        DefaultMQPushConsumer c = k.conf(new DefaultMQPushConsumer(k.group("trace"), true, null), "c1");
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.setPollNameServerInterval(1000); // the retry topic is made after the start
        c.setMaxReconsumeTimes(1);
        c.subscribe(t, "*");
        c.registerMessageListener((MessageListenerConcurrently) (msgs, ctx) ->
            text(msgs.get(0)).equals("ok") ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        c.start();
        k.closers.add(c::shutdown);
        k.pause("consuming");
    }
}
