"""Scenarios for the official Python client of RocketMQ 5 (gRPC).

python interop.py ENDPOINT SUFFIX [scenario ...]
One line per scenario: "python.NAME pass|fail  note".
"""
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message,
                      MessageListener, Producer, PushConsumer, SimpleConsumer, TransactionChecker,
                      TransactionResolution)
from rocketmq.grpc_protocol import FilterType

if len(sys.argv) < 3:
    sys.exit("usage: interop.py ENDPOINT SUFFIX [scenario ...]")
ENDPOINT, SUFFIX = sys.argv[1:3]
TLS = os.environ.get("RMQ_TLS") == "1"


def topic(s):
    return f"Q_python_{s}_{SUFFIX}"


def group(s):
    return f"G_python_{s}_{SUFFIX}"


def config():
    return ClientConfiguration(ENDPOINT, Credentials(os.environ.get("RMQ_ACCESS_KEY", ""), os.environ.get("RMQ_SECRET_KEY", "")))


@contextmanager
def started(c):
    try:
        c.startup()
        yield c
    finally:
        try:
            c.shutdown()
        except Exception as e:  # a failed start
            print("shutdown:", e, file=sys.stderr)


def producer(s, checker=None):
    return started(Producer(config(), (topic(s),), checker, TLS))


def simple(s, f=None, wait=3):
    return started(SimpleConsumer(config(), group(s), {topic(s): f or FilterExpression()}, wait, tls_enable=TLS))


class Listener(MessageListener):
    def __init__(self, result):
        self.result, self.body, self.attempt, self.at, self.lock = result, [], [], [], threading.Lock()

    def consume(self, m):
        with self.lock:
            self.body.append(m.body.decode())
            self.attempt.append(m.delivery_attempt)
            self.at.append(time.time())
            ok = self.result(self, m)
        return ConsumeResult.SUCCESS if ok else ConsumeResult.FAILURE


def push(s, listener, f=None):
    return started(PushConsumer(config(), group(s), listener, {topic(s): f or FilterExpression()}, tls_enable=TLS))


def msg(s, body, **kw):
    m = Message()
    m.topic, m.body = topic(s), body.encode()
    for k, v in kw.items():
        setattr(m, k, v)
    return m


def bodies(ms):
    return sorted(m.body.decode() for m in ms)


def receive(c, n, invisible, within):
    out, end = [], time.time() + within
    while len(out) < n and time.time() < end:
        try:
            out += c.receive(n - len(out), invisible) or []
        except Exception as e:
            print("receive:", e, file=sys.stderr)
            time.sleep(0.3)
    return out


def until(within, f):
    end = time.time() + within
    while time.time() < end and not f():
        time.sleep(0.05)


def check(ok, text=""):
    if not ok:
        raise AssertionError(text)


def produce(use):
    p, c = use(producer("produce")), use(simple("produce", wait=5))
    ids = {}
    for i in range(4):
        m = msg("produce", f"body {i} äöü 消息", tag="TagA", keys="k1")
        m.add_property("a", "1")
        m.add_property("Größe", "消息 x")
        ids[m.body.decode()] = p.send(m).message_id
    got = receive(c, 4, 30, 40)
    check(len(got) == 4, f"{len(got)} messages")
    for m in got:
        check(ids[m.body.decode()] == m.message_id, f"id {m.message_id}")
        check(m.tag == "TagA" and list(m.keys) == ["k1"] and m.delivery_attempt == 1, f"{m.tag} {m.keys} {m.delivery_attempt}")
        check(dict(m.properties) == {"a": "1", "Größe": "消息 x"}, f"properties {m.properties}")
        c.ack(m)


def simple_(use):
    p, c = use(producer("simple")), use(simple("simple"))
    for i in range(5):
        p.send(msg("simple", f"m{i}"))
    t = time.time()
    got = receive(c, 5, 10, 9)
    check(len(got) == 5, f"{len(got)} messages")
    for m in got[1:]:
        c.ack(m)
    again = receive(c, 1, 10, 40)
    d = time.time() - t
    check(bodies(again) == bodies(got[:1]) and again[0].delivery_attempt == 2 and d > 9.5, f"{bodies(again)} after {d:.1f} s")
    c.ack(again[0])
    rest = receive(c, 1, 10, 14)
    check(not rest, f"came back after ack: {bodies(rest)}")
    return f"unacked message back after {d:.1f} s"


def invisible(use):
    p, c = use(producer("invisible")), use(simple("invisible"))
    p.send(msg("invisible", "m"))
    got = receive(c, 1, 60, 20)
    check(len(got) == 1, "nothing came")
    c.change_invisible_duration(got[0], 5)
    t = time.time()
    again = receive(c, 1, 10, 30)
    d = time.time() - t
    check(len(again) == 1 and again[0].delivery_attempt == 2 and d > 4.5, f"{bodies(again)} after {d:.1f} s")
    c.ack(again[0])
    return f"5 s: back after {d:.1f} s"


def wakeup(use):
    p, c = use(producer("wakeup")), use(simple("wakeup", wait=15))
    sent = []
    threading.Timer(4, lambda: (sent.append(time.time()), p.send(msg("wakeup", "m")))).start()
    got = receive(c, 1, 10, 25)
    d = time.time() - sent[0]
    check(len(got) == 1 and d < 2, f"{len(got)} messages after {d:.1f} s")
    c.ack(got[0])
    return f"{d * 1000:.0f} ms after the send"


def push_(use):
    got = Listener(lambda *_: True)
    p = use(producer("push"))
    use(push("push", got, FilterExpression("a || b")))
    for i in range(9):
        p.send(msg("push", f"{'abc'[i % 3]}{i}", tag="abc"[i % 3]))
    until(30, lambda: len(got.body) >= 6)
    time.sleep(2)
    check(sorted(got.body) == "a0 a3 a6 b1 b4 b7".split(), got.body)


def many(use):
    got = Listener(lambda *_: True)
    p = use(producer("many"))
    use(push("many", got))
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda i: p.send(msg("many", f"m{i}")), range(400)))
    until(60, lambda: len(set(got.body)) >= 400)
    check(len(set(got.body)) == 400, f"{len(set(got.body))} of 400")
    return f"{len(got.body) - 400} duplicates"


def retry(use):
    got = Listener(lambda self, m: len(self.body) > 1)
    p = use(producer("retry"))
    use(push("retry", got))
    p.send(msg("retry", "m"))
    until(60, lambda: len(got.body) >= 2)
    time.sleep(3)
    check(got.attempt == [1, 2], f"attempts {got.attempt}")
    return f"again after {got.at[1] - got.at[0]:.1f} s"


def slow(use):  # the server must keep a message hidden while a push consumer works on it
    got = []

    class Slow(MessageListener):
        def consume(self, m):
            got.append(m.body)
            time.sleep(80)
            return ConsumeResult.SUCCESS

    p = use(producer("slow"))
    use(push("slow", Slow()))
    p.send(msg("slow", "m"))
    time.sleep(95)
    check(len(got) == 1, f"{len(got)} deliveries")


def steady(use):  # only when named: restart or kill the server meanwhile
    got = Listener(lambda *_: True)
    p = use(producer("steady"))
    try:
        use(push("steady", got))
    except Exception as e:  # a start has 3 s, and this scenario is not repeated as the others are
        print("first start:", describe(e), file=sys.stderr)
        use(push("steady", got))
    sent, failed, end = set(), 0, time.time() + 60
    i = 0
    while time.time() < end:
        i += 1
        try:
            p.send(msg("steady", f"m{i}"))
            sent.add(f"m{i}")
        except Exception:
            failed += 1
        time.sleep(0.2)
    until(330, lambda: sent <= set(got.body))
    note = f"{len(sent)} sent, {failed} sends failed, {len(got.body)} deliveries, {len(sent - set(got.body))} missing"
    check(sent <= set(got.body) and len(sent) > 50, note)
    return note


def dlq(use):  # the group allows one retry
    got = Listener(lambda *_: False)
    p = use(producer("dlq"))
    use(push("dlq", got))
    p.send(msg("dlq", "m"))
    until(60, lambda: len(got.body) >= 2)
    time.sleep(20)
    check(got.attempt == [1, 2], f"attempts {got.attempt}")


def fifo(use, s="fifo", fail=False):
    """Two message groups, each in order; with fail, a0 is refused once and must come again before a1."""
    p = use(producer(s))
    for i in range(5):
        for g in "ab":
            p.send(msg(s, f"{g}{i}", message_group=g))
    got = Listener(lambda self, m: not fail or self.body[-1] != "a0" or self.body.count("a0") > 1)
    use(push(s, got))
    want = ("a0 " if fail else "") + "a0 a1 a2 a3 a4"
    until(60, lambda: len(got.body) >= len(want.split()) + 5)
    check([b for b in got.body if b[0] == "a"] == want.split()
          and [b for b in got.body if b[0] == "b"] == "b0 b1 b2 b3 b4".split(), got.body)


def fiforetry(use):
    fifo(use, "fiforetry", True)


def fifodlq(use):  # the group allows one retry
    p = use(producer("fifodlq"))
    for i in range(3):
        p.send(msg("fifodlq", f"a{i}", message_group="a"))
    got = Listener(lambda self, m: self.body[-1] != "a0")
    use(push("fifodlq", got))
    until(60, lambda: len(got.body) >= 4)
    time.sleep(2)
    check(got.body == "a0 a0 a1 a2".split(), got.body)


def fifosimple(use):
    p, c = use(producer("fifosimple")), use(simple("fifosimple"))
    for i in range(3):
        p.send(msg("fifosimple", f"a{i}", message_group="a"))
    for i in range(3):
        got = receive(c, 1, 30, 20)
        check(bodies(got) == [f"a{i}"], f"{i}: {bodies(got)}")
        if i == 0:
            early = receive(c, 1, 30, 4)
            check(not early, f"queue not blocked: {bodies(early)}")
        c.ack(got[0])


def delay(use):
    p, c = use(producer("delay")), use(simple("delay"))
    at = int(time.time()) + 6
    p.send(msg("delay", "m", delivery_timestamp=at))
    got = receive(c, 1, 30, 40)
    late = time.time() - at
    check(len(got) == 1 and -1.1 < late < 6, f"{len(got)} messages, {late:.1f} s late")
    c.ack(got[0])
    return f"{late * 1000:.0f} ms late"


def recall(use):
    p, c = use(producer("recall")), use(simple("recall"))
    at = int(time.time()) + 12
    r = [p.send(msg("recall", f"m{i}", delivery_timestamp=at)) for i in range(2)]
    back = p.recall_message(topic("recall"), r[0].recall_handle)
    check(getattr(back, "message_id", back) == r[0].message_id, f"recalled {back}")
    got = receive(c, 2, 30, 22)
    check(bodies(got) == ["m1"], bodies(got))
    c.ack(got[0])


def transaction(use):
    asked = []

    class Checker(TransactionChecker):
        def check(self, m):
            asked.append(m.body.decode())
            return TransactionResolution.COMMIT

    p, c = use(producer("transaction", Checker())), use(simple("transaction"))
    for b in ("commit", "rollback", "check"):
        t = p.begin_transaction()
        p.send(msg("transaction", b), t)
        if b == "commit":
            t.commit()
        if b == "rollback":
            t.rollback()
    got = receive(c, 3, 60, 40)
    check(bodies(got) == ["check", "commit"], f"{bodies(got)}, asked about {asked}")
    for m in got:
        c.ack(m)
    return f"asked about {asked}"


def sql(use):
    p, c = use(producer("sql")), use(simple("sql", FilterExpression("a > 3 AND TAGS = 't'", FilterType.SQL)))
    for i in range(6):
        m = msg("sql", f"m{i}", tag="t")
        m.add_property("a", str(i))
        p.send(m)
    got = receive(c, 3, 60, 15)
    check(bodies(got) == ["m4", "m5"], bodies(got))
    for m in got:
        c.ack(m)


def errors(use):
    p = use(producer("errors"))

    def code(m):
        try:
            p.send(m)
        except Exception as e:
            return str(getattr(e, "code", None) or f"client: {e}")

    big = msg("errors", "x")
    big.body = bytes(4 * 1024 * 1024 + 1)
    r = code(msg("none", "x")), code(msg("errors", "x", message_group="g")), code(big)
    note = "unknown topic %s, fifo to a normal topic %s, 4 MiB + 1 %s" % r
    check(all(r), note)
    return note


ALL = {f.__name__.rstrip("_"): f for f in (produce, simple_, invisible, wakeup, push_, many, retry, slow, steady, dlq, fifo, fiforetry, fifodlq,
                                           fifosimple, delay, recall, transaction, sql, errors)}


def describe(e: BaseException) -> str:
    """Names the cause too, because the clean-up of a failed start raises an error of its own."""
    return f"{type(e).__name__} {e}" + (f", after {describe(e.__context__)}" if e.__context__ else "")


def run(name):
    try:
        with ExitStack() as s:
            note = ALL[name](s.enter_context)
        line, bad = f"python.{name} pass  {note or ''}", 0
    except Exception as e:
        line, bad = f"python.{name} fail  {describe(e)}".replace("\n", " "), 1
    print(line.strip() + "\n", end="", flush=True)  # one write: threads do not mix their lines
    return bad


names = sys.argv[3:] or [n for n in ALL if n != "steady"]
with ThreadPoolExecutor(int(os.environ.get("JOBS", 6))) as pool:
    status = max(pool.map(run, names))
sys.stdout.flush()
os._exit(status)
