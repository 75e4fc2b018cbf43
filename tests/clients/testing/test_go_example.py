"""Runs the Go example of docs/testing.md with Debian's golang-etcd-server-dev."""

from pathlib import Path

from project import block

GOPATH = "/usr/share/gocode"
# Debian 12 has the client 3.4, whose import path is older.
OLD_PATH = "go.etcd.io/etcd/clientv3"


def test_go(with_binary):
    source = block("Go", "go")
    if Path(GOPATH, "src", OLD_PATH).exists():
        source = source.replace("go.etcd.io/etcd/client/v3", OLD_PATH)
    with_binary.write("lock_test.go", source)
    with_binary.env.update(GOPATH=GOPATH, GO111MODULE="off", GOFLAGS="-v")
    assert "--- PASS: TestIsolatedHolderLosesItsLock" in with_binary.run(block("Go", "sh"))
