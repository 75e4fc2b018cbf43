"""A running cluster, as a test sees it: its endpoints, faults and findings."""

from __future__ import annotations

import json
import warnings
from dataclasses import dataclass, field

# Imported by name, so that a test can mock `subprocess` without affecting its cluster.
from subprocess import DEVNULL, PIPE, Popen
from typing import Any, Literal

from .findings import Finding, parse_finding


class CoracleError(Exception):
    """The cluster did not start, or a fault was rejected or did not take effect."""


class InconclusiveError(CoracleError):
    """`findings()` found no error, but could not check something that the clients did."""

    def __init__(self, obstacles: list[str], findings: list[Finding]) -> None:
        super().__init__(obstacles, findings)
        self.obstacles = obstacles
        """What could not be checked, each with its remedy."""
        self.findings = findings
        """The warnings of the checks that were possible."""

    def __str__(self) -> str:
        return "\n".join(["the result is inconclusive:", *self.obstacles, *map(str, self.findings)])


class CoracleWarning(UserWarning):
    """A test may prove less than it seems to, for example because a fault never fired."""


@dataclass(frozen=True)
class Member:
    """A member after a fault."""

    name: str
    endpoint: str
    state: Literal["running", "partitioned", "isolated", "frozen", "down"]


@dataclass(frozen=True)
class FaultResult:
    """What a fault did, and the cluster afterwards."""

    message: str
    targets: list[str]
    """The names of the members that the fault was aimed at."""
    leader: str | None
    """The leader's name, or `None` without a quorum."""
    members: list[Member]
    warnings: list[str]


@dataclass(frozen=True)
class Cluster:
    """The value of the `coracle` fixture. Lists of endpoints are in the order of the members."""

    copies: list[list[str]]
    """The endpoints of each copy. A fault with `copy=1` affects the clients of `copies[0]`."""
    direct_endpoints: list[str]
    """Endpoints that the faults of clients do not affect."""
    env: dict[str, str] = field(repr=False)
    """The cluster's environment variables, which are set during the test."""
    binary: str = field(repr=False)
    """The path of the `coracle` program."""

    @property
    def endpoints(self) -> list[str]:
        """The first copy's URL for each member, such as `http://127.0.0.1:40001`."""
        return list(self.copies[0])

    @property
    def host(self) -> str:
        """The host of all endpoints."""
        return self.endpoints[0].partition("://")[2].rpartition(":")[0]

    @property
    def ports(self) -> list[int]:
        """The ports of `endpoints`."""
        return [int(endpoint.rpartition(":")[2]) for endpoint in self.endpoints]

    @property
    def port(self) -> int:
        """The port of `member-1`, for clients that take a single endpoint."""
        return self.ports[0]

    @property
    def ca_file(self) -> str | None:
        """With TLS, the path of the certificate of the members' CA."""
        return self.env.get("CORACLE_TLS_CA")

    @property
    def cert_file(self) -> str | None:
        """With TLS, the path of the client certificate that the members require."""
        return self.env.get("CORACLE_TLS_CERT")

    @property
    def key_file(self) -> str | None:
        """With TLS, the path of the client certificate's private key."""
        return self.env.get("CORACLE_TLS_KEY")

    def fault(
        self,
        verb: str,
        *arguments: str,
        copy: int | None = None,
        lease: int | None = None,
        wait: bool = True,
    ) -> FaultResult:
        """Runs `coracle fault VERB ARGUMENT...`, and returns once the fault has taken effect.

        `copy` limits a fault of clients to one copy, numbered from 1. `lease` is the ID for
        `expire-lease`. With `wait=False`, the other members may not have reacted yet.

        Raises `CoracleError` if the fault is rejected or does not take effect.
        """
        __tracebackhide__ = True
        if verb == "findings":
            # A `FaultResult` has no verdict, so the test would pass despite errors.
            raise CoracleError("`findings` is not a fault; call `coracle.findings()`")
        words = [verb, *map(str, arguments)]
        if copy is not None:
            words.append(f"--copy={copy}")
        if lease is not None:
            words.append(f"--lease={lease % 2**64:x}")
        if not wait:
            words.append("--no-wait")
        result = _parse(self._run(words))
        # `status` only lists the faults that are still armed.
        if verb != "status":
            for text in result.warnings:
                warnings.warn(text, CoracleWarning, stacklevel=2)
        return result

    def findings(self) -> list[Finding]:
        """Checks the requests since the test began, or since `reset`. Errors come first.

        Waits for clients that still have time to recover. Raises `InconclusiveError` if there is
        no error but something could not be checked, and `CoracleError` while a fault is active.
        """
        __tracebackhide__ = True
        report = self._run(["findings"])["report"]
        findings = [parse_finding(fields) for fields in report["findings"]]
        if report["verdict"] == "inconclusive":
            raise InconclusiveError(report["obstacles"], findings)
        return findings

    def _run(self, words: list[str]) -> dict[str, Any]:
        __tracebackhide__ = True
        command = [self.binary, "fault", "--json", *words]
        shown = f"coracle fault {' '.join(words)}"
        try:
            process = Popen(command, env=self.env, stdin=DEVNULL, stdout=PIPE, stderr=PIPE)
        except FileNotFoundError:
            # `binary` is a link in the cluster's directory.
            raise CoracleError(f"{shown}: the cluster has stopped") from None
        with process:
            try:
                # The command has its own time limits.
                output, errors = process.communicate()
            finally:
                process.kill()
        # The exit status of a report may be its verdict.
        if process.returncode != 0 and not output:
            raise failure(shown, process.returncode, errors)
        response: dict[str, Any] = json.loads(output)
        return response


def _parse(fields: dict[str, Any]) -> FaultResult:
    return FaultResult(
        message=fields["message"],
        targets=fields["targets"],
        leader=fields["leader"],
        members=[Member(it["name"], it["endpoint"], it["state"]) for it in fields["members"]],
        warnings=fields["warnings"],
    )


def failure(command: str, status: int, errors: bytes) -> CoracleError:
    """The error for a command that has failed with this standard error."""
    cause = errors.decode(errors="replace").strip().removeprefix("Error: ")
    return CoracleError(f"{command}: {cause or f'exit status {status}'}")
