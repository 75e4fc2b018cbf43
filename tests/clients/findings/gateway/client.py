"""A small client of the JSON gateway, which fails over and backs off."""

import base64
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from http.client import HTTPException, HTTPResponse
from typing import Any, NoReturn
from urllib.request import ProxyHandler, Request, build_opener

Message = dict[str, Any]
IS_WRONG = sys.argv[-1] == "wrong"
COPY = os.environ["CORACLE_COPY"]
ERRORS = (OSError, HTTPException, ValueError, KeyError)
HEADERS = {"Grpc-Metadata-hasleader": "true"}
URLS = os.environ["ETCD_ENDPOINTS"].split(",")
# Longer than a watch must last to be judged, and shorter than a client may wait for a member.
WATCH_SECONDS = 13


def encode(text: object) -> str:
    return base64.b64encode(str(text).encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def under(prefix: str) -> Message:
    return {"key": encode(prefix), "range_end": encode(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


def fail_over(url: str) -> None:
    if URLS[0] == url:
        URLS.append(URLS.pop(0))


def send(path: str, body: Message, timeout: float) -> HTTPResponse:
    url = URLS[0]
    request = Request(f"{url}/v3/{path}", json.dumps(body).encode(), HEADERS)
    try:
        return build_opener(ProxyHandler({})).open(request, timeout=timeout)
    except ERRORS:
        fail_over(url)
        raise


def call(path: str, body: Message) -> Message:
    with send(path, body, 2) as response:
        return json.loads(response.readline())


def put(key: str, value: object, lease: str = "0") -> Message:
    return call("kv/put", {"key": encode(key), "value": encode(value), "lease": lease})


def commit_if(comparison: Message, operation: Message) -> bool:
    return "succeeded" in call("kv/txn", {"compare": [comparison], "success": [operation]})


def put_op(key: str, value: object, lease: str = "0") -> Message:
    return {"request_put": {"key": encode(key), "value": encode(value), "lease": lease}}


def is_absent(key: str) -> Message:
    return {"key": encode(key), "target": "CREATE", "create_revision": 0}


def next_revision(response: Message) -> int:
    return int(response["header"]["revision"]) + 1


def watch(prefix: str, revision: int) -> Iterator[Message]:
    """Yields the responses until the watch is cancelled, and raises an error if it fails."""
    url, create = URLS[0], {**under(prefix), "start_revision": revision}
    with send("watch", {"create_request": create}, WATCH_SECONDS) as stream:
        try:
            for line in stream:
                response = json.loads(line)["result"]
                yield response
                if response.get("canceled"):
                    return
        except ERRORS:
            fail_over(url)
            raise


def attempt(work: Callable[[], object]) -> bool:
    """Returns whether `work` succeeded, after a backoff if it did not."""
    try:
        work()
    except ERRORS as error:
        print(repr(error))
        time.sleep(0.3)
        return False
    return True


def retry(work: Callable[[], object]) -> None:
    while not attempt(work):
        pass


def forever(work: Callable[[], object]) -> NoReturn:
    while True:
        attempt(work)
        time.sleep(0.3)
