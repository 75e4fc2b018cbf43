"""A user's tests of TLS and `etcdctl`, run with variables that belong to another cluster."""

import os
import subprocess

import etcd3
import pytest
from pytest_coracle import Cluster


def check_programs(coracle: Cluster) -> None:
    assert not [name for name in os.environ if name.startswith("ETCDCTL_")]
    script = "etcdctl put a 1; etcdctl --endpoints=$ETCD_ENDPOINTS put b 2; coracle ctl put c 3"
    subprocess.run(["sh", "-ec", script], check=True)
    files = coracle.ca_file, coracle.key_file, coracle.cert_file
    with etcd3.client(coracle.host, coracle.port, *files, timeout=60) as store:
        assert [value for value, _ in store.get_all()] == [b"1", b"2", b"3"]


def test_default(coracle: Cluster) -> None:
    assert coracle.endpoints[0].startswith(os.environ["DEFAULT_SCHEME"] + "://")
    check_programs(coracle)


@pytest.mark.coracle(members=1, tls=True)
def test_with_tls(coracle: Cluster) -> None:
    assert coracle.endpoints == [f"https://{coracle.host}:{coracle.port}"]
    check_programs(coracle)


@pytest.mark.coracle(members=1, tls=False)
def test_without_tls(coracle: Cluster) -> None:
    assert coracle.ca_file is None and "CORACLE_TLS_CA" not in os.environ
    assert coracle.endpoints == [f"http://{coracle.host}:{coracle.port}"]
    check_programs(coracle)


def test_inherited_variables_are_restored() -> None:
    assert os.environ["ETCDCTL_CACERT"] == "missing.pem"
