"""A routing table over plain HTTP. After a compaction, it resumes its watch without a new read."""

import itertools
import json
import time
from base64 import b64decode, b64encode

import requests
from arguments import IS_WRONG, URLS


def encode(text):
    return b64encode(text.encode()).decode()


ROUTES = {"key": encode("routes/"), "range_end": encode("routes0")}


def post(url, path, body, timeout=2, **options):
    response = requests.post(f"{url}/v3/{path}", json=body, timeout=timeout, **options)
    response.raise_for_status()
    return response


class Table:
    def __init__(self):
        self.routes = None
        self.next_revision = 0

    def load(self, url):
        listed = post(url, "kv/range", ROUTES).json()
        self.routes = {kv["key"]: b64decode(kv["value"]) for kv in listed.get("kvs", [])}
        self.next_revision = int(listed["header"]["revision"]) + 1

    def watch(self, url):
        request = {"create_request": {**ROUTES, "start_revision": self.next_revision}}
        with post(url, "watch", request, timeout=(2, None), stream=True) as stream:
            for line in filter(None, stream.iter_lines(chunk_size=None)):
                result = json.loads(line).get("result", {})
                if "compact_revision" in result:
                    if IS_WRONG:
                        self.next_revision = int(result["compact_revision"])
                    else:
                        self.routes = None
                    return
                for event in result.get("events", []):
                    self.apply(event)

    def apply(self, event):
        kv = event["kv"]
        if event.get("type") == "DELETE":
            del self.routes[kv["key"]]
        else:
            self.routes[kv["key"]] = b64decode(kv["value"])
        self.next_revision = int(kv["mod_revision"]) + 1


post(URLS[0], "kv/put", {"key": encode("routes/shop"), "value": encode("shop:8080")}, timeout=10)
table = Table()
for url in itertools.cycle(URLS):
    try:
        if table.routes is None:
            table.load(url)
        table.watch(url)
    except requests.RequestException as error:
        print(error, flush=True)
    time.sleep(0.5)
