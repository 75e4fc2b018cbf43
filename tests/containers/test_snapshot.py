"""The manual's steps bring the data of real etcd into the chart, which never starts without it."""

import json
import os
import shutil
from pathlib import Path

from engine import Container, Image, add_libraries, load_image
from node import RESOLVER
from release import MembersTest
from support import Failed, blocks, eventually, new_folder

ETCD_CHART = Path(__file__).with_name("etcd-chart")
PASSWORD = "example"
RECEIVE = "kubectl exec -i coracle-0 -- coracle utl snapshot receive --data-dir=/var/lib/coracle"


def etcd_image() -> Image:
    etcd = Path(os.environ["ETCD_BIN"])
    root = new_folder()
    for folder in ["bin", "etc"]:
        (root / folder).mkdir()
    for program in [etcd, etcd.with_name("etcdctl"), Path(shutil.which("cat"))]:
        shutil.copy(program, root / "bin")
        add_libraries(program, root)
    return Image(root, {"Env": ["PATH=/bin"]})


class SnapshotTest(MembersTest):
    def setUp(self):
        self.assertTrue(os.environ["ETCD_BIN"], "set ETCD_BIN")
        super().setUp()
        self.node.images["etcd"] = etcd_image()
        self.save, self.switch = blocks("chart.md", "Leave Bitnami's chart")

    def run_etcd(self, release: str):
        self.shell(f"""helm install {release} '{ETCD_CHART}' --set password={PASSWORD}
            kubectl rollout status statefulset etcd
            ctl() {{ kubectl exec etcd-0 -- etcdctl --command-timeout=60s "$@"; }}
            ctl put from-etcd value
            ctl user add root:{PASSWORD}
            ctl auth enable""")
        self.login = f"--user=root:{PASSWORD}"
        self.acknowledged.add("from-etcd")

    def test_the_steps_for_leaving_bitnamis_chart(self):
        self.run_etcd("etcd")
        self.shell(self.save)
        self.shell(*blocks("chart.md", "Start from a snapshot"))
        three = self.settled(3)
        self.shell(self.switch)
        self.assertNotIn("etcd-0", self.shell("kubectl get pods"))
        client = Container(load_image(), [], {}, [], resolver_settings=RESOLVER)
        put = f"etcdctl --endpoints=etcd:2379 {self.login} put by-the-old-name value"
        eventually("the old name", lambda: client.run(put))
        self.acknowledged.add("by-the-old-name")
        self.assertNotIn("deletionTimestamp", self.shell("kubectl get pvc data-etcd-0 -o yaml"))

        # The value stays set. It neither restores again nor keeps a member from returning.
        self.lose_volumes(0)
        self.assertEqual(self.settled(3), three)
        self.lose_volumes(0, 1, 2)
        self.expect_waiting(0, "needs a snapshot")

    def test_a_backup_comes_before_a_snapshot(self):
        self.run_etcd("etcd")
        self.shell(self.save)
        self.create_backup_claim()
        values = "startFromSnapshot=true,rootPassword.secret=coracle-root,backup.claim=backups"
        self.helm(f"--set {values},replicas=1")
        self.expect_waiting(0, "needs a snapshot")
        with self.assertRaises(Failed):
            self.shell(f"head -c 10000 snapshot.db | {RECEIVE}")
        self.shell(f"{RECEIVE} < snapshot.db")
        self.settled(1)
        self.put("after-the-snapshot")
        self.wait_for_backup()
        self.lose_volumes(0)
        self.settled(1)

    def test_the_chart_replaces_etcd_in_its_release_and_gets_the_password_late(self):
        self.run_etcd("coracle")
        self.shell(self.save)
        self.helm("--reset-values --set startFromSnapshot=true")
        self.expect_waiting(0, "needs a snapshot")
        self.shell("kubectl exec -i coracle-0 -- coracle restore - < snapshot.db")
        three = self.settled(3)
        log = self.pod(0).container.log
        eventually("the warning", lambda: "joining needs a user" in log.read_text())
        self.helm("--set rootPassword.secret=coracle-root")
        self.settled(3)
        self.lose_volumes(0)
        self.assertEqual(self.settled(3), three)

    def test_the_chart_does_not_begin_in_place_of_etcd(self):
        self.run_etcd("coracle")
        self.shell(self.save)
        same_name = "--reset-values --set fullnameOverride=etcd"
        self.refusal(same_name, "StatefulSet etcd is not Coracle's")
        self.refusal("--reset-values", "etcd's data in the claim data-etcd-0")
        self.helm("--reset-values --dry-run=server --set startFromSnapshot=false")
        self.shell("helm uninstall coracle --wait")
        eventually("the end of etcd", lambda: not self.api.get("pods")["items"])
        self.refusal("", "etcd's data in the claim data-etcd-0")
        self.refusal("--set fullnameOverride=etcd", "data-etcd-0 is etcd's")
        values = "--set fullnameOverride=etcd,startFromSnapshot=true,replicas=1"
        self.refusal(f"{values},tls.secret=tls", "another fullnameOverride")

        # On etcd's volume, the member names etcd's files, and leaves them alone.
        (database,) = self.node.volumes.glob("*/data/member/snap/db")
        before = database.read_bytes()
        self.helm(f"{values},rootPassword.secret=coracle-root")
        self.shell("kubectl wait pod/etcd-0 --for=create")
        uid = self.api.get("pods/etcd-0")["metadata"]["uid"]
        member = eventually("the pod", lambda: self.node.pods.get(uid)).container
        eventually("the warning", lambda: "/var/lib/coracle/data" in member.log.read_text())
        self.shell(f"""{RECEIVE.replace("coracle-0", "etcd-0")} < snapshot.db
            kubectl rollout status statefulset etcd""")
        found = json.loads(member.run(f"etcdctl {self.login} get from-etcd -w json"))
        self.assertEqual(found["count"], 1)
        self.assertEqual(database.read_bytes(), before)
