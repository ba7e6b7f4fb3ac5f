package gantry.suite;

import java.util.List;
import org.junit.internal.TextListener;
import org.junit.runner.Description;
import org.junit.runner.JUnitCore;
import org.junit.runner.Request;
import org.junit.runner.Result;
import org.junit.runner.manipulation.Filter;

/**
 * Runs one of RocketMQ's test classes: CLASS [METHOD TO LEAVE OUT]...
 *
 * <p>The tests start their servers inside the JVM. The classes under org.apache.rocketmq in this
 * project come first on the class path and start Gantry processes instead.
 */
public final class Main {
    public static void main(String[] args) throws Exception {
        List<String> leftOut = List.of(args).subList(1, args.length);
        Filter filter = new Filter() {
            @Override
            public boolean shouldRun(Description test) {
                return test.getMethodName() == null || !leftOut.contains(test.getMethodName());
            }

            @Override
            public String describe() {
                return "all but " + leftOut;
            }
        };
        JUnitCore junit = new JUnitCore();
        junit.addListener(new TextListener(System.out));
        Result result = junit.run(Request.aClass(Class.forName(args[0])).filterWith(filter));
        System.out.println("suite: ran " + result.getRunCount());
        System.out.flush();
        Runtime.getRuntime().halt(result.wasSuccessful() ? 0 : 1);
    }
}
