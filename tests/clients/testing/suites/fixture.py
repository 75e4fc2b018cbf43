"""A user's tests of the fixture's features. They run in this order, in one process."""

import os
import subprocess

import etcd3
import pytest
from pytest_coracle import CoracleError, CoracleWarning

seen = {}


def client(endpoint):
    return etcd3.client(*endpoint.removeprefix("http://").split(":"), timeout=60)


def test_no_cluster_starts_until_a_test_needs_it():
    assert not [name for name in os.listdir(os.environ["TMPDIR"]) if "coracle" in name]
    seen["environment"] = {**os.environ, "PYTEST_CURRENT_TEST": ""}


def test_leaves_a_key_and_a_fault(coracle):
    seen["endpoints"] = coracle.endpoints
    etcd3.client(coracle.host, coracle.port).put("key", "value")
    assert client(coracle.direct_endpoints[1]).get("key")[0] == b"value"
    result = coracle.fault("crash", "follower")
    assert result.targets == [member.name for member in result.members if member.state == "down"]
    assert result.leader and result.leader not in result.targets
    assert [member.endpoint for member in result.members] == coracle.endpoints


def test_variables_are_restored():
    assert {**os.environ, "PYTEST_CURRENT_TEST": ""} == seen["environment"]


@pytest.mark.coracle(members=1, member_flags=["--max-txn-ops=1"])
class TestMarkers:
    @pytest.mark.coracle(copies=2)
    def test_are_combined(self, coracle):
        [[first], [second]] = coracle.copies
        one, two = client(first), client(second)
        with pytest.raises(Exception, match="too many operations"):
            one.transaction([], [one.transactions.put(key, "") for key in "ab"], [])
        coracle.fault("lose-response", "key", copy=2)
        one.put("key", "1")
        with pytest.raises(etcd3.exceptions.ConnectionFailedError):
            two.put("key", "2")
        assert one.get("key")[0] == b"2"


def test_gets_the_first_cluster_healed_and_empty(coracle):
    assert coracle.endpoints == seen["endpoints"]
    assert [member.state for member in coracle.fault("status").members] == ["running"] * 3
    assert list(client(coracle.endpoints[2]).get_all()) == []


def test_child_processes_find_the_cluster(coracle):
    script = "echo $ETCD_ENDPOINTS; coracle fault move-leader member-3"
    output = subprocess.check_output(["sh", "-ec", script], text=True)
    assert output.splitlines()[0] == ",".join(coracle.endpoints)
    assert coracle.fault("status").leader == "member-3"


def test_arguments_and_errors(coracle):
    with pytest.raises(CoracleError, match='^coracle fault explode: "explode" is not a fault'):
        coracle.fault("explode")
    with pytest.raises(CoracleError, match='^coracle fault crash n9: "n9" is not a member'):
        coracle.fault("crash", "n9")
    client(coracle.endpoints[0]).lease(9999, lease_id=-2)
    with pytest.raises(CoracleError, match="lease fffffffffffffffe would take 9999 s"):
        coracle.fault("expire-lease", lease=-2)
    assert coracle.fault("freeze", "member-2", wait=False).members[1].state == "frozen"


def test_heal_warns_of_an_unfired_fault(coracle):
    coracle.fault("lose-response")
    assert len(coracle.fault("status").warnings) == 1
    with pytest.warns(CoracleWarning, match="has not fired"):
        coracle.fault("heal")


# A member can otherwise be removed only after five seconds.
@pytest.mark.coracle(member_flags=["--strict-reconfig-check=false"])
class TestAClusterThatCannotBeReset:
    @pytest.mark.filterwarnings("ignore:replacing the cluster")
    def test_removes_a_member(self, coracle):
        seen["token"] = os.environ["CORACLE_FAULT_TOKEN"]
        coracle.fault("move-leader", "member-1")
        store = client(coracle.endpoints[0])
        [removed] = [member.id for member in store.members if member.name == "member-3"]
        store.remove_member(removed)

    def test_gets_a_new_cluster(self, coracle):
        assert os.environ["CORACLE_FAULT_TOKEN"] != seen["token"]
        assert len(list(client(coracle.endpoints[0]).members)) == 3
