"""Installs the wheel, and uses its program and its pytest plugin as a user does."""

import os
import platform
import shutil
import signal
import subprocess
import zipfile
from email import message_from_bytes
from pathlib import Path

import pytest
from packaging.licenses import canonicalize_license_expression
from project import Project, eventually

# Each process writes the token of its cluster into a file.
RECORD = """
import os, pathlib

def test_record(coracle):
    name = os.environ.get("PYTEST_XDIST_WORKER", "main")
    pathlib.Path(f"{name}.token").write_text(os.environ["CORACLE_FAULT_TOKEN"] + "\\n")
    assert len(coracle.fault("status").members) == MEMBERS
"""


def tokens(project):
    return {path.stem: path.read_text() for path in project.directory.glob("*.token")}


def copy_suite(project: Project, name: str) -> None:
    shutil.copy(Path(__file__).parent / "suites" / name, project.directory / "test_all.py")


def test_contents(with_wheel, environment):
    with zipfile.ZipFile(os.environ["CORACLE_WHEEL"]) as wheel:
        names = wheel.namelist()
        [info] = [name.removesuffix("/METADATA") for name in names if name.endswith("/METADATA")]
        metadata = message_from_bytes(wheel.read(f"{info}/METADATA"))
        tags = message_from_bytes(wheel.read(f"{info}/WHEEL")).get_all("Tag")
    assert metadata.get_all("Requires-Dist") == ["pytest>=7"]
    licenses = metadata["License-Expression"]
    assert canonicalize_license_expression(licenses) == licenses
    # Those of Coracle, tokio, rustls-webpki and subtle, none of which offers a choice.
    assert {"Apache-2.0", "MIT", "ISC", "BSD-3-Clause"} <= set(licenses.split(" AND "))
    assert "pytest_coracle/py.typed" in names
    assert "LICENSE" in metadata.get_all("License-File")
    assert all(f"{info}/licenses/{name}" in names for name in metadata.get_all("License-File"))
    for libc in ["manylinux_2_17", "musllinux_1_1"]:
        assert f"py3-none-{libc}_{platform.machine()}" in tags
    assert with_wheel.run("command -v coracle") == f"{environment}/bin/coracle\n"
    assert metadata["Version"] in with_wheel.run("coracle --version")


def test_fixture_without_activating_the_environment(project, environment):
    copy_suite(project, "fixture.py")
    flags = "--strict-markers -W error::pytest_coracle.CoracleWarning"
    assert "10 passed" in project.run(f"{environment}/bin/pytest {flags}")


def test_findings(with_wheel: Project) -> None:
    copy_suite(with_wheel, "findings.py")
    assert "4 passed" in with_wheel.run("pytest -W error::pytest_coracle.CoracleWarning")


@pytest.mark.parametrize(
    ("launcher", "options", "scheme"),
    [
        ("", "-o coracle_members=1", "http"),
        ("", "-o coracle_members=1 -o coracle_tls=true", "https"),
        ("coracle test --members=1 --tls --", "", "https"),
    ],
)
def test_tls_and_etcdctl(with_wheel: Project, launcher: str, options: str, scheme: str) -> None:
    copy_suite(with_wheel, "environment.py")
    # Like etcd's etcdctl, it knows only the variables `ETCDCTL_…`, so it needs the wrapper.
    with_wheel.write(
        "etcdctl",
        """#!/bin/sh
case "$ETCDCTL_ENDPOINTS $*" in *://*) ;; *) echo no endpoints; exit 1 ;; esac
for name in ENDPOINTS CACERT CERT KEY; do unset "CORACLE_TEST_ETCDCTL_$name"; done
exec coracle ctl "$@"
""",
    )
    (with_wheel.directory / "etcdctl").chmod(0o755)
    with_wheel.add_to_path(with_wheel.directory)
    files = " ".join(f"ETCDCTL_{name}=missing.pem" for name in ["CACERT", "CERT", "KEY"])
    # The unwrapped etcdctl is first on PATH, as after activating a virtual environment.
    variables = f'ETCDCTL_ENDPOINTS=unix://missing.sock {files} PATH="$PWD:$PATH"'
    with_wheel.write("run", f"DEFAULT_SCHEME={scheme} {variables} pytest {options}")
    assert "4 passed" in with_wheel.run(f"{launcher} sh run")


@pytest.mark.parametrize(
    ("table", "members"),
    [("tool.pytest", "1"), ("tool.pytest", '"1"'), ("tool.pytest.ini_options", "1")],
)
def test_options_in_toml(with_wheel: Project, table: str, members: str) -> None:
    options = f"coracle_members = {members}\ncoracle_copies = 2\ncoracle_tls = true"
    with_wheel.write("pyproject.toml", f"[{table}]\n{options}\n")
    with_wheel.write(
        "test_it.py",
        """
def test_options(coracle):
    assert [len(endpoints) for endpoints in coracle.copies] == [1, 1]
    assert coracle.endpoints[0].startswith("https://")
""",
    )
    assert "1 passed" in with_wheel.run("pytest")


def test_uses_the_cluster_of_coracle_test(with_wheel):
    with_wheel.write("test_it.py", RECORD.replace("MEMBERS", "1"))
    with_wheel.run("coracle test --members=1 -- sh -c 'echo $CORACLE_FAULT_TOKEN > run; pytest'")
    assert tokens(with_wheel) == {"main": (with_wheel.directory / "run").read_text()}


def test_each_worker_has_its_own_cluster(with_wheel):
    with_wheel.write("test_it.py", RECORD.replace("MEMBERS", "3"))
    script = "echo $CORACLE_FAULT_TOKEN > run.token; pytest -n 2 --dist each"
    with_wheel.run(f"coracle test --members=1 -- sh -c '{script}'")
    assert tokens(with_wheel).keys() == {"run", "gw0", "gw1"}
    assert len(set(tokens(with_wheel).values())) == 3


def test_options_mistakes_and_an_unfired_fault(with_wheel):
    options = "coracle_members = 1\ncoracle_copies = 2\ncoracle_member_flags = --max-txn-ops=1"
    with_wheel.write("pytest.ini", f"[pytest]\n{options}\n")
    with_wheel.write(
        "test_it.py",
        """
import etcd3, pytest

@pytest.mark.coracle(members=2)
def test_two_members(coracle): pass

@pytest.mark.coracle(member=1)
def test_misspelled(coracle): pass

@pytest.mark.coracle(tls="no")
def test_wrong_type(coracle): pass

@pytest.mark.coracle(member_flags=["--no-such-flag"])
def test_wrong_flag(coracle): pass

def test_unfired(coracle):
    assert [len(endpoints) for endpoints in coracle.copies] == [1, 1]
    store = etcd3.client(coracle.host, coracle.port)
    with pytest.raises(Exception, match="too many operations"):
        store.transaction([], [store.transactions.put(key, "") for key in "ab"], [])
    coracle.fault("lose-response", "jobs/")
""",
    )
    output = with_wheel.run("pytest", status=1)
    assert "1 passed" in output and "4 errors" in output
    assert '--members must be 1, 3 or 5, not "2"' in output
    assert "invalid arguments for the marker" in output
    assert "not defined: -no-such-flag" in output
    assert 'CoracleWarning: lose-response has not fired: there was no write under "jobs/"' in output


def test_missing_program(project, environment, request):
    program = environment / "bin/coracle"
    hidden = program.rename(environment / "hidden")
    request.addfinalizer(lambda: hidden.rename(program))
    project.write("test_it.py", "def test_with(coracle): pass\ndef test_without(): pass\n")
    output = project.run(f"PATH=/nonexistent {environment}/bin/pytest", status=1)
    assert "the `coracle` program is missing; reinstall" in output
    assert "1 passed, 1 error" in output


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_nothing_is_left_after_sigkill(with_wheel, kill):
    with_wheel.write(
        "test_it.py",
        """
import os, pathlib

def test_waits(coracle):
    coracle.fault("freeze", "follower", wait=False)
    # Both processes wait for input; the child may outlive pytest.
    if os.fork() == 0:
        pathlib.Path("ready").touch()
    os.read(0, 1)
    os._exit(0)
""",
    )
    options = {"cwd": with_wheel.directory, "env": with_wheel.env, "start_new_session": True}
    with subprocess.Popen(["pytest", "-s"], stdin=subprocess.PIPE, **options) as run:
        eventually(lambda: (with_wheel.directory / "ready").exists() or run.poll() is not None)
        assert len(with_wheel.leftovers()) > 3
        kill(run.pid, signal.SIGKILL)
        eventually(lambda: with_wheel.leftovers() == [])
