"""A user's project outside the checkout, and the examples of docs/testing.md."""

import os
import re
import subprocess
import time
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/testing.md").read_text()
# Only ends a test that hangs.
HANG_SECONDS = 300


def section(heading):
    return PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def block(heading, language):
    [text] = re.findall(rf"^```{language}\n(.*?)^```", section(heading), re.MULTILINE | re.DOTALL)
    return text


def eventually(condition):
    deadline = time.monotonic() + HANG_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.05)


class Project:
    def __init__(self, directory):
        self.directory = directory / "project"
        self.temporary = directory / "tmp"
        self.directory.mkdir()
        self.temporary.mkdir()
        inherited = os.environ.items()
        self.env = {k: v for k, v in inherited if not k.startswith(("CORACLE", "ETCD", "PYTEST"))}
        self.env["TMPDIR"] = str(self.temporary)
        # etcd3 causes a hundred of these.
        self.env["PYTEST_ADDOPTS"] = "-W ignore::DeprecationWarning"

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def add_to_path(self, directory):
        self.env["PATH"] = f"{directory}:{self.env['PATH']}"

    def run(self, script, status=0):
        """Returns the output of a shell script, which must exit with `status`."""
        result = subprocess.run(
            ["sh", "-ec", script],
            cwd=self.directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=HANG_SECONDS,
            check=False,
        )
        assert result.returncode == status, result.stdout
        return result.stdout

    def leftovers(self):
        """The directories of this project's clusters, and the processes that name them."""
        found = list(self.temporary.glob("coracle-test-*"))
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                if bytes(self.temporary / "coracle-test-") in path.read_bytes():
                    found.append(path)
        return found
