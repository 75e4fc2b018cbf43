"""The client bugs that the checks of `coracle test` find in a test's requests."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Literal

# The report's name for the time before the first fault.
NO_FAULT = "none"


@dataclass(frozen=True)
class Evidence:
    """A request or event that led to a finding."""

    time_s: float
    source: str
    """Who made the request, such as `copy 1`."""
    request: str
    revision: int | None
    result: str
    is_proof: bool
    """Whether this is the offending request."""

    def __str__(self) -> str:
        revision = "" if self.revision is None else f"rev {self.revision}"
        cells = [f"{self.time_s:.3f} s", self.source, self.request, revision, self.result]
        return "  ".join(filter(None, cells))


@dataclass(frozen=True)
class Finding:
    """A bug in a client. `str()` explains it."""

    kind: str
    """The name of the check, such as `missed-change`."""
    severity: Literal["error", "warning"]
    title: str
    key: str | None
    fault: str | None
    """The verb of the fault that triggered it, or `None` before the first fault."""
    copies: tuple[int, ...]
    """The affected copies, numbered from 1."""
    summary: tuple[str, ...] = field(repr=False)
    evidence: tuple[Evidence, ...] = field(repr=False)
    fix: str = field(repr=False)

    def __str__(self) -> str:
        lines = [f"{self.severity}[{self.kind}]: {self.title}"]
        lines += [f"  --> {sentence}" for sentence in self.summary]
        lines += [f"   {'!' if row.is_proof else '|'} {row}" for row in self.evidence]
        return "\n".join([*lines, f"  fix: {self.fix}"])


def parse_finding(fields: dict[str, Any]) -> Finding:
    return Finding(
        kind=fields["kind"],
        severity=fields["severity"],
        title=fields["title"],
        key=fields["key"],
        fault=None if fields["fault"] == NO_FAULT else fields["fault"],
        copies=tuple(fields["copies"]),
        summary=tuple(fields["summary"]),
        evidence=tuple(map(_parse_evidence, fields["evidence"])),
        fix=fields["fix"],
    )


def _parse_evidence(fields: dict[str, Any]) -> Evidence:
    return Evidence(
        time_s=fields["time_s"],
        source=fields["from"],
        request=fields["request"],
        revision=fields["revision"],
        result=fields["result"],
        is_proof=fields["is_proof"],
    )
