package org.apache.rocketmq.store;

/** What the tests ask of a broker's store. */
public interface MessageStore {
    long getMinOffsetInQueue(String topic, int queue);

    long getMaxOffsetInQueue(String topic, int queue);

    /** Tests wait for 0 before they ask for the end of a queue. Gantry waits within that request. */
    default long dispatchBehindBytes() {
        return 0;
    }
}
