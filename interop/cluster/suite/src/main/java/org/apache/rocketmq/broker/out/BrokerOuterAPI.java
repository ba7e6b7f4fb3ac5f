package org.apache.rocketmq.broker.out;

/** Every test refreshes a broker's list of other brokers. Gantry keeps no such list. */
public class BrokerOuterAPI {
    public void refreshMetadata() {
    }
}
