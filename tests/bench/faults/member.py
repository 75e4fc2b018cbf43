"""A member of either system in its own network namespace, and the faults of its process."""

import asyncio
import base64
import json
import os
import random
import signal
import subprocess
from pathlib import Path
from typing import Any

ADDRESSES = [f"192.0.2.{number}" for number in (1, 2, 3)]
# Longer than the request timeout of both servers.
CLIENT_TIMEOUT = 10
RUN_SECONDS = 0.05


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Member:
    def __init__(self, program: Path, address: str, directory: Path) -> None:
        """The server runs once `start` is called, when its network exists."""
        self.address = address
        self.tracer: subprocess.Popen[bytes] | None = None
        (directory / address).mkdir()
        # Coracle takes etcd's flags under etcd's name.
        link = directory / address / "etcd"
        link.symlink_to(program)
        flags = [
            f"--name={address}",
            f"--data-dir={directory / address / 'data'}",
            f"--listen-client-urls=http://{address}:2379",
            f"--advertise-client-urls=http://{address}:2379",
            f"--listen-peer-urls=http://{address}:2380",
            f"--initial-advertise-peer-urls=http://{address}:2380",
            "--initial-cluster=" + ",".join(f"{it}=http://{it}:2380" for it in ADDRESSES),
        ]
        script = 'echo; read go; exec "$@" >&2'
        with open(directory / f"{address}.log", "wb") as log:
            self.process = subprocess.Popen(
                ["unshare", "--net", "sh", "-c", script, "sh", link, *flags],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env={"PATH": os.environ["PATH"]},
            )
        assert self.process.stdout
        self.process.stdout.readline()

    def start(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()

    def kill(self) -> None:
        for process in filter(None, [self.tracer, self.process]):
            process.kill()
            process.wait()

    def slow_down_syncs(self, seconds: float) -> None:
        calls = "fsync,fdatasync"
        inject = f"inject={calls}:delay_exit={int(seconds * 1e6)}"
        options = ["-f", "-qq", "-o", os.devnull, "-e", f"trace={calls}", "-e", inject]
        self.tracer = subprocess.Popen(["strace", *options, "-p", str(self.process.pid)])

    async def starve(self, pause_seconds: float) -> None:
        """The pauses vary by a fifth, so that the members' phases drift."""
        await asyncio.sleep(random.uniform(0, pause_seconds))
        while True:
            self.process.send_signal(signal.SIGSTOP)
            await asyncio.sleep(pause_seconds * random.uniform(0.8, 1.2))
            self.process.send_signal(signal.SIGCONT)
            await asyncio.sleep(RUN_SECONDS)

    async def call(self, path: str, **fields: str) -> dict[str, Any] | None:
        """The JSON gateway's response, or None after any error."""
        try:
            return await asyncio.wait_for(self.post(path, json.dumps(fields)), CLIENT_TIMEOUT)
        except (OSError, ValueError, asyncio.TimeoutError):  # noqa: UP041 (Python 3.10)
            return None

    async def post(self, path: str, body: str) -> dict[str, Any] | None:
        reader, writer = await asyncio.open_connection(self.address, 2379)
        try:
            head = f"POST /v3/{path} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
            writer.write((head + body).encode())
            status, _, response = (await reader.read()).partition(b"\r\n\r\n")
            return json.loads(response) if status[9:12] == b"200" else None
        finally:
            writer.close()
