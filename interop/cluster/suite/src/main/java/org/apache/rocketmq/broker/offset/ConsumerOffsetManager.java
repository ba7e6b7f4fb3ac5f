package org.apache.rocketmq.broker.offset;

import gantry.suite.Wire;
import java.util.Map;

/** Reads a broker's consumer offsets over the wire. */
public record ConsumerOffsetManager(String address) {
    private static final int QUERY_CONSUMER_OFFSET = 14;

    public long queryOffset(String group, String topic, int queue) {
        return Wire.offset(address, QUERY_CONSUMER_OFFSET,
            Map.of("consumerGroup", group, "topic", topic, "queueId", queue, "setZeroIfNotFound", false));
    }
}
