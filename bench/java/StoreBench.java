import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.lang.reflect.Constructor;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.*;
// MessageExtBrokerInner is in one of these packages, depending on the version.
import org.apache.rocketmq.common.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.store.*;
import org.apache.rocketmq.store.config.*;
import org.apache.rocketmq.store.stats.BrokerStatsManager;

/**
 * Runs one case of gantry bench store on RocketMQ's DefaultMessageStore, 4.9 or 5.x, and prints its result.
 *
 * Arguments: DIR WARM_UP MESSAGES SIZE SYNC CALLERS MILLISECONDS QUERIES
 */
public final class StoreBench {
    static final String TOPIC = "BenchTopic";
    static final InetSocketAddress HOST = new InetSocketAddress("127.0.0.1", 10911);
    static final byte[] PROPERTIES =
        "KEYS\1ORDER0000000000 USER0000000\2UNIQ_KEY\0017F00000112345E2D0000000000000000\2TAGS\1TagA\2".getBytes(StandardCharsets.ISO_8859_1);

    static DefaultMessageStore store;
    static byte[] body;
    static int stored;

    public static void main(String[] args) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> fail(e));
        int warmUp = Integer.parseInt(args[1]), messages = Integer.parseInt(args[2]), callers = Integer.parseInt(args[5]);
        int millis = Integer.parseInt(args[6]), queries = Integer.parseInt(args[7]);
        body = new byte[Integer.parseInt(args[3])];
        new Random().nextBytes(body);
        open(args[0], Boolean.parseBoolean(args[4]));
        if (queries > 0) {
            put(messages, 1, 0);
            cache(new File(args[0], "commitlog"), store.getMaxPhyOffset());
            cache(new File(args[0], "index"), Long.MAX_VALUE);
            query(queries);
            System.out.println("{" + query(queries) + "}");
        } else {
            put(warmUp, 1024, 0);
            System.out.println("{" + put(messages, callers, millis) + "}");
        }
        Runtime.getRuntime().halt(0); // the store is thrown away
    }

    static void fail(Object reason) {
        System.err.println(reason);
        Runtime.getRuntime().halt(1);
    }

    static void open(String dir, boolean sync) throws Exception {
        MessageStoreConfig config = new MessageStoreConfig();
        config.setStorePathRootDir(dir);
        config.setStorePathCommitLog(dir + "/commitlog");
        config.setFlushDiskType(sync ? FlushDiskType.SYNC_FLUSH : FlushDiskType.ASYNC_FLUSH);
        config.setSyncFlushTimeout(60_000);
        MessageArrivingListener none = (topic, queue, offset, tags, time, bits, properties) -> {};
        Object[] args = {config, new BrokerStatsManager("Bench", true), none, new BrokerConfig(), new ConcurrentHashMap<>()};
        Constructor<?> constructor = DefaultMessageStore.class.getConstructors()[0]; // 4.9 lacks the last argument
        store = (DefaultMessageStore) constructor.newInstance(Arrays.copyOf(args, constructor.getParameterCount()));
        if (!store.load()) fail("the store does not load");
        store.start();
    }

    static MessageExtBrokerInner message(int i) {
        putDecimal(10, 20, i);
        putDecimal(25, 32, (i * 2654435761L >> 1) % 1_000_000);
        for (int k = 0; k < 8; k++) PROPERTIES[73 - k] = (byte) Character.forDigit(i >> 4 * k & 15, 16);
        MessageExtBrokerInner m = new MessageExtBrokerInner();
        m.setTopic(TOPIC);
        m.setQueueId(i % 4);
        m.setBody(body);
        m.setTagsCode("TagA".hashCode());
        MessageAccessor.setProperties(m, new HashMap<>(4));
        m.setPropertiesString(new String(PROPERTIES, StandardCharsets.ISO_8859_1));
        m.setBornTimestamp(System.currentTimeMillis());
        m.setBornHost(HOST);
        m.setStoreHost(HOST);
        return m;
    }

    static void putDecimal(int from, int to, long value) {
        for (int k = to - 1; k >= from; k--, value /= 10) PROPERTIES[k] = (byte) ('0' + value % 10);
    }

    /** Puts with so many answers outstanding, for at most millis unless that is 0, and waits for queues and index. */
    static String put(int messages, int outstanding, int millis) throws Exception {
        Semaphore free = new Semaphore(outstanding);
        long cpu = cpuNanos(), began = System.nanoTime();
        int n = 0;
        for (; n < messages && (millis == 0 || System.nanoTime() - began < millis * 1_000_000L); n++) {
            free.acquire();
            store.asyncPutMessage(message(stored++)).whenComplete((result, e) -> {
                if (e != null || result.getPutMessageStatus() != PutMessageStatus.PUT_OK) fail(e != null ? e : result);
                free.release();
            });
        }
        free.acquire(outstanding);
        while (store.dispatchBehindBytes() > 0) Thread.sleep(1);
        return figures(n, began, cpu);
    }

    /** Reads the first bytes of a directory's files, in the order of their names. The kernel may have evicted their pages. */
    static void cache(File dir, long bytes) throws IOException {
        File[] files = dir.listFiles(File::isFile);
        Arrays.sort(files);
        byte[] buffer = new byte[256 << 10];
        for (File file : files) {
            try (FileInputStream in = new FileInputStream(file)) {
                for (int n; bytes > 0 && (n = in.read(buffer)) > 0; ) bytes -= n;
            }
        }
    }

    static String query(int queries) {
        String[] keys = new Random().ints(queries, 0, stored).mapToObj(i -> String.format(Locale.ROOT, "ORDER%010d", i)).toArray(String[]::new);
        long[] nanos = new long[queries];
        long cpu = cpuNanos(), began = System.nanoTime();
        for (int i = 0; i < queries; i++) {
            long asked = System.nanoTime();
            QueryMessageResult result = store.queryMessage(TOPIC, keys[i], 32, 0, Long.MAX_VALUE);
            nanos[i] = System.nanoTime() - asked;
            if (result.getMessageBufferList().isEmpty()) fail("no message has the key " + keys[i]);
            result.release();
        }
        String figures = figures(queries, began, cpu);
        Arrays.sort(nanos);
        return figures + String.format(",\"p50Ms\":%s,\"p99Ms\":%s,\"p999Ms\":%s",
            nanos[queries / 2] / 1e6, nanos[(int) (queries * 0.99)] / 1e6, nanos[(int) (queries * 0.999)] / 1e6);
    }

    static String figures(int n, long began, long cpu) {
        double seconds = (System.nanoTime() - began) / 1e9;
        return String.format("\"messages\":%s,\"seconds\":%s,\"perSecond\":%s,\"cpuMicrosPerMessage\":%s", n, seconds, n / seconds, (cpuNanos() - cpu) / 1e3 / n);
    }

    static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
