"""The pytest plugin: the `coracle` fixture, its marker and its configuration options."""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from .cluster import Cluster, CoracleError, CoracleWarning
from .findings import Finding
from .process import ETCDCTL_VARIABLES, TLS_VARIABLES, PrivateCluster, Settings, inherited_cluster

MARKER = "coracle(members=3, copies=1, member_flags=[], tls=False)"


def _number_type() -> Any:
    """pytest 9 enforces an option's type in TOML. Earlier versions convert numbers to strings."""
    if pytest.version_tuple >= (9, 2):
        return int | str
    return "int" if pytest.version_tuple >= (9,) else "string"


def pytest_addoption(parser: pytest.Parser) -> None:
    for name, text in [
        ("coracle_members", "the number of members in the coracle fixture: 1, 3 or 5"),
        ("coracle_copies", "the number of separate sets of endpoints in that fixture"),
    ]:
        parser.addini(name, text, type=_number_type(), default="")
    parser.addini("coracle_tls", "whether that fixture's members require mTLS", type="bool")
    parser.addini("coracle_member_flags", "flags of `coracle serve` for each member", type="args")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARKER}: the cluster of the coracle fixture")


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """Explains each finding when `assert coracle.findings() == []` fails."""
    if op != "==" or not (isinstance(left, list) and isinstance(right, list)) or (left and right):
        return None
    findings = left or right
    if not findings or not all(isinstance(item, Finding) for item in findings):
        return None
    return ["no findings", *"\n".join(map(str, findings)).splitlines()]


class Clusters:
    """The clusters of one pytest process. The default one keeps its endpoints for the whole run;
    of those that markers ask for, only the latest is kept."""

    def __init__(self, config: pytest.Config) -> None:
        self.defaults = Settings(
            members=str(config.getini("coracle_members")) or None,
            copies=str(config.getini("coracle_copies")) or None,
            member_flags=tuple(config.getini("coracle_member_flags")),
            tls=config.getini("coracle_tls") or None,
        )
        # The workers of pytest-xdist would see each other's faults.
        is_worker = hasattr(config, "workerinput")
        self._environment = {} if is_worker else dict(os.environ)
        self._private: dict[Settings, PrivateCluster] = {}

    def take(self, settings: Settings) -> Cluster:
        """Returns a healthy and empty cluster."""
        private = self._private.get(settings)
        cluster = private.cluster if private else None
        if cluster is None and settings == Settings():
            cluster = inherited_cluster(self._environment)
        # Other fixtures, and clients that a test has left running, may have written since.
        if cluster and self.reset(cluster):
            return cluster
        if settings != self.defaults:
            for other in self._private.keys() - {self.defaults}:
                self._private.pop(other).stop()
        self._private[settings] = PrivateCluster(settings)
        return self._private[settings].cluster

    def reset(self, cluster: Cluster) -> bool:
        """Gives the cluster up if that fails, as it does after a test has removed a member."""
        try:
            cluster.fault("reset")
        except CoracleError as error:
            owned = [key for key, private in self._private.items() if private.cluster is cluster]
            if owned:
                self._private.pop(owned[0]).stop()
            else:
                self._environment = {}
            warnings.warn(f"replacing the cluster after {error}", CoracleWarning, stacklevel=1)
            return False
        return True

    def stop(self) -> None:
        while self._private:
            self._private.popitem()[1].stop()


def _apply_marker(settings: Settings, marker: pytest.Mark) -> Settings:
    given = dict(marker.kwargs)
    if "members" in given:
        settings = replace(settings, members=str(given.pop("members")))
    if "copies" in given:
        settings = replace(settings, copies=str(given.pop("copies")))
    if isinstance(given.get("tls"), bool):
        settings = replace(settings, tls=given.pop("tls"))
    flags = given.pop("member_flags", ())
    if marker.args or given or not isinstance(flags, (list, tuple)):
        raise CoracleError(f"invalid arguments for the marker; write @pytest.mark.{MARKER}")
    # The last value of a repeated flag applies.
    return replace(settings, member_flags=(*settings.member_flags, *map(str, flags)))


@pytest.fixture(scope="session")
def _coracle_clusters(pytestconfig: pytest.Config) -> Iterator[Clusters]:
    clusters = Clusters(pytestconfig)
    yield clusters
    clusters.stop()


@pytest.fixture
def coracle(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, _coracle_clusters: Clusters
) -> Iterator[Cluster]:
    """A healthy and empty etcd-compatible cluster; inject faults with `coracle.fault(…)`.

    During the test, `ETCD_ENDPOINTS` and the other variables of `coracle test` are set.
    `coracle.findings()` checks the test's requests for client bugs.
    """
    try:
        settings = _coracle_clusters.defaults
        for marker in reversed(list(request.node.iter_markers("coracle"))):
            settings = _apply_marker(settings, marker)
        cluster = _coracle_clusters.take(settings)
    except CoracleError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    for name in ETCDCTL_VARIABLES + TLS_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    for name, value in cluster.env.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("PATH", os.path.dirname(cluster.binary), prepend=os.pathsep)
    yield cluster
    _coracle_clusters.reset(cluster)
