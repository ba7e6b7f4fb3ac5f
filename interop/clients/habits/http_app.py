"""A plain HTTP worker. README.md describes its environment and output."""
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import app
from app import number, persist, say

BURST_CONNECTIONS = 200
RETRIED = {408, 429, 500, 503, 504}  # the statuses that the manual says to retry

opener = build_opener(ProxyHandler({}))


def post(topic: str, path: str, body: bytes = b"", **query: object) -> Any:
    """Sends a request on a connection of its own."""
    while True:
        try:
            with opener.open(f"http://{app.ENDPOINT}/topics/{topic}/{path}?{urlencode(query)}", body, number("TIMEOUT") + 5) as response:
                return json.load(response)
        except HTTPError as e:
            if e.code not in RETRIED:
                raise OSError(f"{e.code} {e.read().decode()}") from e
        except OSError as e:  # the server is being restarted
            say("error", e)
        time.sleep(1)


def receive(topic: str, group: str, tag: str, wait: str = "5s") -> None:
    """Handles one batch."""
    invisible = f"{number('INVISIBLE')}s"
    only = {} if tag == "*" else {"tag": tag}

    def extend(m: dict[str, Any]) -> None:
        m["receipt"] = post(topic, f"groups/{group}/extend", receipt=m["receipt"], invisible=invisible)["results"][0]["receipt"]

    for m in post(topic, f"groups/{group}/receive", max=number("BATCH"), wait=wait, invisible=invisible, **only)["messages"]:
        if name := app.work(m["body"], partial(extend, m)):
            say("ran", name)
            post(topic, f"groups/{group}/ack", receipt=m["receipt"])
            say("done", name)
        elif os.environ["ON_FAILURE"] == "nack":
            post(topic, f"groups/{group}/nack", receipt=m["receipt"])
        elif app.STOPS_AT_FAILURE:
            break


def simple() -> None:
    app.run_receivers(*(partial(receive, topic, app.GROUP, app.TAG) for topic in app.TOPICS))


def many() -> None:
    app.run_receivers(*(partial(receive, name, name, tag, "15s") for name, tag in app.CONSUMERS.items()))


def send_one(n: int) -> None:
    persist(lambda: post(app.TOPICS[0], "messages", app.body(n)))
    say("sent", f"m{n}")


def send(connections: int) -> None:
    with ThreadPoolExecutor(connections) as pool:
        pool.map(send_one, range(number("COUNT")))


say("started")
{"simple": simple, "many": many, "send": partial(send, 1), "fresh": partial(send, 1), "burst": partial(send, BURST_CONNECTIONS)}[os.environ["ROLE"]]()
