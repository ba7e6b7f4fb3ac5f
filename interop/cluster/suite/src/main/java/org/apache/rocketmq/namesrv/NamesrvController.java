package org.apache.rocketmq.namesrv;

import org.apache.rocketmq.common.namesrv.NamesrvConfig;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;

/** Holds the name server's port. The first broker is gantry serve, which listens there. */
public class NamesrvController {
    private final NamesrvConfig config;
    private final NettyServerConfig server;

    public NamesrvController(NamesrvConfig config, NettyServerConfig server) {
        this.config = config;
        this.server = server;
        server.setListenPort(9876); // free: the network namespace is new
    }

    public boolean initialize() {
        return true;
    }

    public void start() {
    }

    public NamesrvConfig getNamesrvConfig() {
        return config;
    }

    public NettyServerConfig getNettyServerConfig() {
        return server;
    }
}
