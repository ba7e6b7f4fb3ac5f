package org.apache.rocketmq.store;

/** What the tests ask of a broker's store. */
public interface MessageStore {
    long getMinOffsetInQueue(String topic, int queue);

    long getMaxOffsetInQueue(String topic, int queue);
}
