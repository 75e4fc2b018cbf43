"""A user's tests of `coracle.findings()`. They run in this order, on one cluster."""

from collections.abc import Callable
from dataclasses import FrozenInstanceError

import etcd3
import pytest
from pytest_coracle import Cluster, CoracleError, InconclusiveError

pytestmark = pytest.mark.coracle(copies=2)

Increment = Callable[[etcd3.Etcd3Client, Callable[[], object]], None]


def connect(endpoint: str) -> etcd3.Etcd3Client:
    return etcd3.client(*endpoint.removeprefix("http://").split(":"), timeout=60)


def increment_blindly(store: etcd3.Etcd3Client, interruption: Callable[[], object]) -> None:
    value, _ = store.get("counter")
    interruption()
    store.put("counter", str(int(value) + 1))


def increment_safely(store: etcd3.Etcd3Client, interruption: Callable[[], object]) -> None:
    value, _ = store.get("counter")
    interruption()
    while not store.replace("counter", value, str(int(value) + 1)):
        value, _ = store.get("counter")


def race(coracle: Cluster, increment: Increment) -> None:
    with connect(coracle.copies[0][0]) as one, connect(coracle.copies[1][0]) as two:
        one.put("counter", "0")
        for store in [two, one] * 3:
            increment(store, lambda: None)
        coracle.fault("move-leader")
        increment(one, lambda: [increment(two, lambda: None) for _ in range(2)])


def test_wrong_client(coracle: Cluster) -> None:
    race(coracle, increment_blindly)
    [finding] = coracle.findings()
    assert (finding.kind, finding.severity) == ("lost-update", "error")
    assert (finding.key, finding.fault, finding.copies) == ("counter", "move-leader", (1,))
    assert finding.title == "copy 1 lost copy 2's update of counter"
    assert "derived from the old one" in finding.summary[-1]
    assert "mod revision" in finding.fix
    assert [row.source for row in finding.evidence if row.is_proof] == ["copy 1"]
    with pytest.raises(FrozenInstanceError):
        finding.kind = "other"
    with pytest.raises(AssertionError, match=r"(?s)error\[lost-update\]: copy 1 .*fix: write"):
        assert coracle.findings() == []


def test_corrected_client_does_not_see_earlier_findings(coracle: Cluster) -> None:
    race(coracle, increment_safely)
    assert coracle.findings() == []


def test_inconclusive_result_raises(coracle: Cluster) -> None:
    with connect(coracle.endpoints[0]) as store:
        store.put("key", "value")
    coracle.fault("compact")
    with pytest.raises(InconclusiveError, match="no request during or after") as raised:
        coracle.findings()
    assert len(raised.value.obstacles) == 1 and raised.value.findings == []


def test_mistakes(coracle: Cluster) -> None:
    with pytest.raises(CoracleError, match=r"call `coracle.findings\(\)`"):
        coracle.fault("findings")
    coracle.fault("cut-off")
    with pytest.raises(CoracleError, match="a fault is still active"):
        coracle.findings()
