"""The chart and today's plain manifest continue with the members of the released StatefulSet."""

import os

from engine import load_image
from release import MembersTest
from support import PACKAGES, REPOSITORY, VERSION, blocks, run

RELEASED_MANIFEST = "4d8cd792:xtask/packaging/kubernetes/stateful-set.yaml"


class TakeoverTest(MembersTest):
    def setUp(self):
        binary = os.environ["CORACLE_RELEASED_BIN"]
        self.assertTrue(binary, "set CORACLE_RELEASED_BIN")
        super().setUp()
        self.node.images["RELEASE"] = load_image(binary)
        manifest = run("git", f"--git-dir={REPOSITORY}/.git", "show", RELEASED_MANIFEST)
        self.shell("kubectl apply -f -", input=manifest)
        self.released = self.settled(3)
        self.assertIn("0.3.0", self.pod(0).container.run("coracle --version"))
        self.put("released")

    def upgrade_and_lose_a_volume(self, command: str):
        with self.writer("http"):
            self.shell(command)
            self.assertEqual(self.settled(3), self.released)
            self.assertIn(VERSION, self.pod(0).container.run("coracle --version"))
            self.lose_volumes(0)
            self.assertEqual(self.settled(3), self.released)

    def test_the_chart_takes_over_and_grows(self):
        self.upgrade_and_lose_a_volume(*blocks("chart.md", "Take over the plain StatefulSet"))
        self.create_secrets()
        self.helm("--set replicas=5,rootPassword.secret=coracle-root")
        self.assertLess(self.released.items(), self.settled(5).items())

    def test_the_plain_manifest_takes_over(self):
        self.upgrade_and_lose_a_volume(
            f"kubectl apply -f '{PACKAGES}/kubernetes/stateful-set.yaml'"
        )
