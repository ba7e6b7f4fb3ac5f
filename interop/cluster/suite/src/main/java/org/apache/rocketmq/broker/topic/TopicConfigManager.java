package org.apache.rocketmq.broker.topic;

import gantry.suite.Wire;
import java.util.Map;
import java.util.concurrent.ConcurrentMap;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.remoting.protocol.RemotingSerializable;

/** Reads a broker's topics over the wire. */
public record TopicConfigManager(String address) {
    private static final int GET_ALL_TOPIC_CONFIG = 21;

    public static class Answer {
        public ConcurrentMap<String, TopicConfig> topicConfigTable;
    }

    public ConcurrentMap<String, TopicConfig> getTopicConfigTable() {
        byte[] body = Wire.ask(address, GET_ALL_TOPIC_CONFIG, Map.of()).getBody();
        return RemotingSerializable.decode(body, Answer.class).topicConfigTable;
    }
}
