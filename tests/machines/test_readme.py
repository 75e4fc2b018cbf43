"""The README's commands work for an ordinary user of a new Debian system.

The browser and etcdctl that use the demo run outside the container. Each command gets a new
system, so that the packages of one cannot hide a prerequisite of the other.
"""

import json
import os
import shutil
import unittest

import stock
from stock import CLONE, System, Terminal
from support import REPOSITORY, run

# Cargo prints this when it begins to build Coracle itself.
BUILD = "Compiling coracle-api"


class ReadmeTest(unittest.TestCase):
    def test_the_demo_and_then_the_tests(self) -> None:
        stock.create_home()
        for step in self.without_sudo, self.demo, self.default_tests:
            system = System()
            step(system)
            system.remove()
        shutil.rmtree(stock.WORK)

    def without_sudo(self, system: System) -> None:
        terminal = system.start("cargo xtask test")
        self.assertEqual(terminal.finish(), 1)
        self.assertNotIn(BUILD, terminal.output)
        _, message = terminal.output.split("Install the following")
        for name in "pgrep", "npm", "Python", "Chromium", "apt-get install":
            self.assertIn(name, message)

    def demo(self, system: System) -> None:
        system.allow_sudo()
        terminal = system.start("cargo xtask demo")
        endpoints = terminal.wait_for("endpoints: (.*)").split(",")
        console = terminal.wait_for("console: (.*)")
        self.assertNotRegex(terminal.output, "cannot be shown|may be incomplete|cannot install")
        self.assert_one_prompt_before_the_build(terminal)
        for unneeded in "usr/bin/chromium-headless-shell", "usr/bin/strace":
            self.assertFalse((system.root / unneeded).exists(), unneeded)
        self.assertFalse((CLONE / ".cache/venv").exists())

        print(run("node", REPOSITORY / "tests/browser/elects.mjs", console))
        self.assert_three_members_serve(endpoints)
        terminal.interrupt()
        self.assertEqual(terminal.finish(), 0)

    def assert_three_members_serve(self, endpoints: list[str]) -> None:
        self.assertEqual(etcdctl(endpoints[0], "put", "greeting", "hello"), "OK\n")
        for endpoint in endpoints:
            self.assertEqual(etcdctl(endpoint, "get", "greeting"), "greeting\nhello\n")
        listed = json.loads(etcdctl(",".join(endpoints), "endpoint", "status", "-w", "json"))
        members = {entry["Status"]["header"]["member_id"] for entry in listed}
        (leader,) = {entry["Status"]["leader"] for entry in listed}
        self.assertEqual(len(members), 3)
        self.assertIn(leader, members)

    def default_tests(self, system: System) -> None:
        system.allow_sudo()
        terminal = system.start("cargo xtask test")
        self.assertEqual(terminal.finish(), 0)
        self.assertRegex(terminal.output, r"\ntest result: ok\. \d{4,} passed; 0 failed; 0 ignored")
        self.assert_one_prompt_before_the_build(terminal)

    def assert_one_prompt_before_the_build(self, terminal: Terminal) -> None:
        self.assertEqual(terminal.prompts, 1)
        before, _ = terminal.output.split(stock.PROMPT)
        self.assertEqual(before.count("\n==> "), 1, "only the check of prerequisites has begun")


def etcdctl(endpoints: str, *arguments: str) -> str:
    timeouts = ("--dial-timeout=60s", "--command-timeout=60s")
    return run(os.environ["ETCDCTL35_BIN"], f"--endpoints={endpoints}", *timeouts, *arguments)
