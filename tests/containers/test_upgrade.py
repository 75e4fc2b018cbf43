"""The chart and the members of the previous release upgrade to today's."""

import os

from engine import load_image
from release import SECURE, MembersTest
from support import CHART, VERSION, released_chart, run


class UpgradeTest(MembersTest):
    def setUp(self):
        binary = os.environ["CORACLE_RELEASED_BIN"]
        self.assertTrue(binary, "set CORACLE_RELEASED_BIN")
        super().setUp()
        self.node.images["released"] = load_image(binary)
        self.released_version = run(binary, "--version")

    def upgrade(self, values: str, flags: str, scheme: str):
        self.shell(f"helm install coracle {released_chart()} {values} --set image.tag=released")
        released = self.settled(3)
        self.assertEqual(self.pod(0).container.run("coracle --version"), self.released_version)
        self.put("released")
        with self.writer(scheme):
            self.shell(f"helm upgrade coracle {CHART.name} {flags}")
            self.assertEqual(self.settled(3), released)
            images = {self.pod(number).spec["image"] for number in range(3)}
            self.assertEqual(images, {f"coracle:{VERSION}"})
            self.lose_volumes(0)
            self.assertEqual(self.settled(3), released)

    def test_with_the_defaults(self):
        self.upgrade("", "--reset-values", "http")

    def test_with_tls_a_password_and_a_backup(self):
        self.create_secrets()
        self.create_backup_claim()
        values = f"{SECURE} --set backup.claim=backups,storage.size=1024Mi,storage.className=fast"
        self.upgrade(values, "--reset-then-reuse-values --set image.tag=", "https")
        self.wait_for_backup()
