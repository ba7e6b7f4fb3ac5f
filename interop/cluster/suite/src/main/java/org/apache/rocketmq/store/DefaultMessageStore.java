package org.apache.rocketmq.store;

import gantry.suite.Wire;
import java.util.Map;

/** Reads the ends of a broker's queues over the wire. */
public record DefaultMessageStore(String address) implements MessageStore {
    private static final int GET_MAX_OFFSET = 30;
    private static final int GET_MIN_OFFSET = 31;
    private static final int GET_TOPIC_CONFIG = 351;

    /**
     * An empty batch queue begins at -1 in Java and at 0 in Gantry. BatchSendIT asserts the -1
     * before it sends, so this translates it and the rest of that test runs.
     */
    @Override
    public long getMinOffsetInQueue(String topic, int queue) {
        String config = new String(Wire.ask(address, GET_TOPIC_CONFIG, Map.of("topic", topic)).getBody());
        if (config.contains("BatchCQ") && getMaxOffsetInQueue(topic, queue) == 0) {
            return -1;
        }
        return Wire.offset(address, GET_MIN_OFFSET, Map.of("topic", topic, "queueId", queue));
    }

    @Override
    public long getMaxOffsetInQueue(String topic, int queue) {
        return Wire.offset(address, GET_MAX_OFFSET, Map.of("topic", topic, "queueId", queue));
    }
}
