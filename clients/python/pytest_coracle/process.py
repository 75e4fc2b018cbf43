"""Finds the `coracle` program, and runs private clusters with `coracle test`."""

from __future__ import annotations

import json
import os
import shutil
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from importlib import metadata
from subprocess import PIPE, Popen, TimeoutExpired
from weakref import WeakSet

from .cluster import Cluster, CoracleError, failure

DISTRIBUTION = "pytest-coracle"
STOP_LIMIT_SECONDS = 30
# What `coracle test` always passes to its command, except `PATH`.
VARIABLES = (
    "ETCD_ENDPOINTS",
    "CORACLE_TEST_ETCDCTL_ENDPOINTS",
    "CORACLE_DIRECT_ENDPOINTS",
    "CORACLE_COPY",
    "CORACLE_COPY_DIR",
    "CORACLE_FAULT_URL",
    "CORACLE_FAULT_TOKEN",
)
TLS_VARIABLES = (
    "CORACLE_TLS_CA",
    "CORACLE_TLS_CERT",
    "CORACLE_TLS_KEY",
    "CORACLE_TEST_ETCDCTL_CACERT",
    "CORACLE_TEST_ETCDCTL_CERT",
    "CORACLE_TEST_ETCDCTL_KEY",
)
# These take precedence over the cluster's, so inherited values would select another cluster.
ETCDCTL_VARIABLES = ("ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")


@dataclass(frozen=True)
class Settings:
    """The flags of `coracle test`, which validates them. `None` stands for its default."""

    members: str | None = None
    copies: str | None = None
    member_flags: tuple[str, ...] = ()
    tls: bool | None = None

    def flags(self) -> list[str]:
        pairs = [("members", self.members), ("copies", self.copies)]
        pairs += [("member-flag", flag) for flag in self.member_flags]
        flags = [f"--{name}={value}" for name, value in pairs if value is not None]
        return [*flags, "--tls"] if self.tls else flags


@cache
def find_binary() -> str:
    """Prefers the wheel's own program, whose environment need not be activated."""
    candidates = []
    with suppress(metadata.PackageNotFoundError):
        files = metadata.files(DISTRIBUTION) or []
        candidates = [str(file.locate()) for file in files if file.name == "coracle"]
    for candidate in [*candidates, "coracle"]:
        if found := shutil.which(candidate):
            return os.path.abspath(found)
    raise CoracleError(
        f"the `coracle` program is missing; reinstall the {DISTRIBUTION} wheel, "
        "or add the program to PATH"
    )


def inherited_cluster(environment: Mapping[str, str]) -> Cluster | None:
    """The cluster of `coracle test -- pytest`. Only the first copy gets it, as it resets it."""
    env = {name: environment[name] for name in VARIABLES + TLS_VARIABLES if name in environment}
    if env.get("CORACLE_COPY") != "1" or not env.keys() >= set(VARIABLES):
        return None
    return Cluster(
        copies=[env["ETCD_ENDPOINTS"].split(",")],
        direct_endpoints=env["CORACLE_DIRECT_ENDPOINTS"].split(","),
        env=env,
        # `PATH` may no longer begin with this directory, as in a virtual environment.
        binary=os.path.join(os.path.dirname(env["CORACLE_COPY_DIR"]), "bin", "coracle"),
    )


class PrivateCluster:
    """A `coracle test` process. It removes its cluster when its input closes, which the kernel
    also does if this process is killed."""

    def __init__(self, settings: Settings) -> None:
        binary, words = find_binary(), ["test", *settings.flags()]
        # Those of an enclosing `coracle test --tls` belong to another cluster.
        env = {name: value for name, value in os.environ.items() if name not in TLS_VARIABLES}
        with tempfile.TemporaryFile() as errors:
            try:
                # In its own session, it survives a Ctrl-C in the debugger.
                self._process = Popen(
                    [binary, *words],
                    stdin=PIPE,
                    stdout=PIPE,
                    stderr=errors,
                    env=env,
                    start_new_session=True,
                )
            except OSError as error:
                raise CoracleError(f"cannot run {binary}: {error.strerror}") from None
            _running.add(self)
            assert self._process.stdout
            try:
                # The command exits if the cluster does not start in time.
                with self._process.stdout as output:
                    line = output.readline()
            except BaseException:
                self.stop()
                raise
            if not line:
                self.stop()
                errors.seek(0)
                raise failure(f"coracle {' '.join(words)}", self._process.returncode, errors.read())
        fields = json.loads(line)
        # This directory has only `coracle` and the `etcdctl` wrapper, so it shadows nothing else.
        programs = fields["env"].pop("PATH").split(os.pathsep)[0]
        self.cluster = Cluster(
            copies=fields["copies"],
            direct_endpoints=fields["direct_endpoints"],
            env=fields["env"],
            binary=os.path.join(programs, "coracle"),
        )

    def close_input(self) -> None:
        assert self._process.stdin
        self._process.stdin.close()

    def stop(self) -> None:
        """Returns when the cluster's processes and files are gone."""
        self.close_input()
        try:
            self._process.wait(STOP_LIMIT_SECONDS)
        except TimeoutExpired:
            # Its supervisor then cleans up.
            self._process.kill()
            self._process.wait()


_running: WeakSet[PrivateCluster] = WeakSet()


def _close_inputs() -> None:
    for private in _running:
        private.close_input()


# A forked child, as of `multiprocessing`, would otherwise keep the clusters running.
os.register_at_fork(after_in_child=_close_inputs)
