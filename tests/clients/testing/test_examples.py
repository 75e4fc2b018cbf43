"""Runs the examples of docs/testing.md, except that for Go, and compares its tables with the
program."""

import json
import re

import pytest
from project import ROOT, block, section


def test_pytest(with_wheel):
    with_wheel.write("test_lock.py", block("pytest", "python"))
    install, command = block("pytest", "sh").splitlines()
    assert install.startswith("pip install ")
    assert "1 passed" in with_wheel.run(command)


def test_node(with_binary):
    with_binary.write("lock.test.mjs", block("Node", "js"))
    # The package's client needs no build.
    (with_binary.directory / "node_modules").mkdir()
    (with_binary.directory / "node_modules/coracle").symlink_to(ROOT / "clients/js")
    assert re.search(r"\bpass 1\n", with_binary.run(block("Node", "sh")))


@pytest.mark.parametrize("page", ["docs/testing.md", "README.md"])
def test_first_commands(with_binary, page):
    sessions = re.findall(r"```console\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    lines = next(text for text in sessions if text.startswith("$ coracle test")).splitlines()
    first, *others = (line[2:] for line in lines if line.startswith("$ "))
    with_binary.write("typed", "\n".join(others))
    output = with_binary.run(f"exec < typed; {first}")
    shown = "".join(f"{line}\n" for line in lines if not line.startswith("$ "))
    assert re.sub(r"member-\d", "", output) == re.sub(r"member-\d", "", shown)


def test_curl(with_binary):
    with_binary.write("isolate.sh", block("HTTP API", "sh"))
    response = json.loads(with_binary.run("coracle test -- sh -c 'sh isolate.sh 2> progress'"))
    isolated = [member["name"] for member in response["members"] if member["state"] == "isolated"]
    assert len(isolated) == 1 and isolated == response["targets"]
    for name in [*response, *response["members"][0]]:
        assert f"`{name}`" in section("HTTP API")


def test_verbs_variables_and_fields_are_complete(with_binary):
    verbs = with_binary.run("coracle fault --help").split("Verbs:\n")[1].split("\n\n")[0]
    listed = re.findall(r"^\| `([a-z-]+)", section("Faults"), re.MULTILINE)
    assert sorted(listed) == sorted(line.split()[0] for line in verbs.splitlines())
    line = json.loads(with_binary.run("coracle test --members=1 --tls < /dev/null"))
    # Only `coracle ctl` and the wrapper of `etcdctl` read the variables with this prefix.
    public = {name for name in line["env"] if not name.startswith("CORACLE_TEST_")}
    assert set(re.findall(r"`([A-Z_]+)`", section("Variables"))) == public
    assert set(re.findall(r"`([a-z_]+)`", section("Parallel tests"))) == line.keys()
    placeholders = [
        set(re.findall(r"\{[a-z-]+\}", text))
        for text in (section("Variables"), with_binary.run("coracle test --help"))
    ]
    assert placeholders[0] == placeholders[1]
