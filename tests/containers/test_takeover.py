"""The chart adopts the members of the plain StatefulSet, which also replaces a lost volume."""

from release import MembersTest
from support import PACKAGES, blocks


class TakeoverTest(MembersTest):
    def setUp(self):
        super().setUp()
        self.shell(f"kubectl apply -f '{PACKAGES}/kubernetes/stateful-set.yaml'")
        self.before = self.settled(3)
        self.put("before")

    def lose_a_volume(self):
        self.lose_volumes(0)
        self.assertEqual(self.settled(3), self.before)

    def test_the_chart_takes_over_and_grows(self):
        with self.writer("http"):
            self.shell(*blocks("chart.md", "Take over the plain StatefulSet"))
            self.assertEqual(self.settled(3), self.before)
            self.lose_a_volume()
        self.create_secrets()
        self.helm("--set replicas=5,rootPassword.secret=coracle-root")
        self.assertLess(self.before.items(), self.settled(5).items())

    def test_the_plain_manifest_replaces_a_lost_volume(self):
        with self.writer("http"):
            self.lose_a_volume()
