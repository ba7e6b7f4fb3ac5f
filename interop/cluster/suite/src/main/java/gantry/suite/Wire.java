package gantry.suite;

import java.util.Map;
import org.apache.rocketmq.remoting.netty.NettyClientConfig;
import org.apache.rocketmq.remoting.netty.NettyRemotingClient;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/** Asks a broker for what the tests would read from the memory of a Java broker. */
public final class Wire {
    private static final NettyRemotingClient CLIENT = new NettyRemotingClient(new NettyClientConfig());

    static {
        CLIENT.start();
    }

    public static RemotingCommand ask(String address, int code, Map<String, ?> fields) {
        RemotingCommand request = RemotingCommand.createRequestCommand(code, null);
        fields.forEach((name, value) -> request.addExtField(name, value.toString()));
        try {
            return CLIENT.invokeSync(address, request, 30_000);
        } catch (Exception e) {
            throw new IllegalStateException("request " + code + " to " + address, e);
        }
    }

    /** Returns the offset in the answer, or -1 when the broker has none. */
    public static long offset(String address, int code, Map<String, ?> fields) {
        RemotingCommand answer = ask(address, code, fields);
        return answer.getCode() == 0 ? Long.parseLong(answer.getExtFields().get("offset")) : -1;
    }
}
