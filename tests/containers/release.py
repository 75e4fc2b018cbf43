"""The base classes of tests that install the chart as the release `coracle`."""

import contextlib
import json
import re
import threading
import unittest

from control_plane import ControlPlane
from engine import Container, Mount, load_image
from node import RESOLVER, Node, Pod
from support import CHART, VERSION, Failed, blocks, eventually, new_folder, shell

STATEFUL_SET = "/apis/apps/v1/namespaces/default/statefulsets/coracle"
SECURE = "--set tls.secret=coracle-tls,rootPassword.secret=coracle-root"
NO_PASSWORD = "--set rootPassword.enabled=false,rootPassword.secret="
SHOWN_LOG_LINES = 15
# Declares a kind of another project, without its schema.
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: %(plural)s.%(group)s }
spec:
  group: %(group)s
  names: { kind: %(kind)s, plural: %(plural)s }
  scope: %(scope)s
  versions:
    - name: v1
      served: true
      storage: true
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
"""
BACKUP_CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backups }
spec: { accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } } }
"""


class ApiTest(unittest.TestCase):
    """Has a control plane, but runs no pods."""

    def setUp(self):
        self.api = ControlPlane(self.addCleanup)
        self.folder = new_folder()
        (self.folder / CHART.name).symlink_to(CHART)

    def shell(self, script: str, **options) -> str:
        return shell(f"REGISTRY=registry.example\n{script}", cwd=self.folder, **options)

    def helm(self, flags: str = "") -> str:
        return self.shell(f"helm upgrade --install coracle {CHART.name} --reuse-values {flags}")

    def define(self, group: str, *kinds: str):
        for kind in kinds:
            scope = "Cluster" if kind.startswith("Cluster") else "Namespaced"
            names = {"group": group, "kind": kind, "plural": f"{kind.lower()}s", "scope": scope}
            self.shell("kubectl create -f -", input=DEFINITION % names)
        self.shell("kubectl wait crd --all --for=condition=Established")

    def create_issuer(self, kind: str, name: str, spec: dict):
        issuer = {"apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": {"name": name}}
        self.shell("kubectl create -f -", input=json.dumps({**issuer, "spec": spec}))

    def refusal(self, flags: str, reason: str) -> list[str]:
        """Expects the chart to refuse; returns the commands among its steps."""
        with self.assertRaisesRegex(Failed, reason) as caught:
            self.helm(flags)
        return re.findall(r"kubectl .*", str(caught.exception))


class MembersTest(ApiTest):
    """Also runs the pods, and prints the end of their logs after a failure."""

    def setUp(self):
        super().setUp()
        self.node = Node(self.api, {VERSION: load_image()})
        self.addCleanup(self.node.stop)
        # Flags with which etcdctl logs in.
        self.login = ""
        self.acknowledged = set()

    def run(self, result):
        earlier = len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) > earlier and hasattr(self, "node"):
            for pod in {pod.name: pod for pod in self.node.pods.values()}.values():
                lines = pod.container.log.read_text().splitlines()[-SHOWN_LOG_LINES:]
                print(f"--- {pod.name}", *lines, sep="\n", flush=True)

    def shell(self, script: str, **options) -> str:
        """Replaces `kubectl exec`, which needs a kubelet."""
        pattern = r"kubectl (?:-n default )?exec (?:-i )?(\S+) --"
        return super().shell(re.sub(pattern, rf"sh {self.node.entries}/\1", script), **options)

    def create_secrets(self):
        self.shell(blocks("chart.md", "Install with TLS and a password")[0])
        self.login = f"--user=root:{(self.folder / 'password').read_text()}"

    def create_backup_claim(self):
        self.shell("kubectl create -f -", input=BACKUP_CLAIM)

    def wait_for_backup(self):
        revision = json.loads(self.ctl("get any -w json"))["header"]["revision"]

        def has_revision():
            listed = self.pod(0).container.run("etcdutl backup list /var/backups/coracle -w json")
            periods = [period for history in json.loads(listed) for period in history["periods"]]
            return any(period["to"]["revision"] >= revision for period in periods)

        eventually("the backup", has_revision)

    def pod(self, number: int) -> Pod:
        def started():
            return self.node.pods.get(self.api.get(f"pods/coracle-{number}")["metadata"]["uid"])

        return eventually(f"pod {number}", started)

    def ctl(self, line: str, number: int = 0) -> str:
        flags = f"--dial-timeout=60s --command-timeout=60s {self.login}"
        return self.pod(number).container.run(f"etcdctl {flags} {line}")

    def put(self, key: str):
        self.ctl(f"put {key} value")
        self.acknowledged.add(key)

    def identity(self) -> dict[str, int]:
        """The IDs of the cluster and of its voters."""
        listed = json.loads(self.ctl("member list -w json"))
        self.assertFalse([member for member in listed["members"] if member.get("isLearner")])
        voters = {member["name"]: member["ID"] for member in listed["members"]}
        self.assertEqual(len(voters), len(listed["members"]))
        return {"cluster": listed["header"]["cluster_id"], **voters}

    def settled(self, count: int) -> dict[str, int]:
        """Waits for the rollout, and expects `count` voters with all writes; returns their IDs."""

        def is_rolled_out():
            pods = list(self.node.pods.values())
            self.assertFalse([f"{pod.name} {pod.fault}" for pod in pods if pod.fault])
            found = self.api.call("GET", STATEFUL_SET)
            wanted = dict.fromkeys(["replicas", "readyReplicas", "updatedReplicas"], count)
            wanted["observedGeneration"] = found["metadata"]["generation"]
            ready = sum(pod.is_ready for pod in pods if pod.name.startswith("coracle-"))
            return ready == count and wanted.items() <= found["status"].items()

        eventually(f"{count} ready pods", is_rolled_out)
        expected = self.acknowledged.copy()
        for number in range(count):
            keys = self.ctl("get '' --prefix --keys-only", number).split()
            self.assertEqual(expected - set(keys), set())
        identity = self.identity()
        self.assertEqual(set(identity), {"cluster", *(f"coracle-{it}" for it in range(count))})
        return identity

    def lose_volumes(self, *numbers: int):
        """Kills these members at once. The controller then creates new claims and pods."""
        for pod in [self.pod(number) for number in numbers]:
            pod.deleted.set()
            pod.container.process.kill()
        objects = [f"pvc/data-coracle-{number} pod/coracle-{number}" for number in numbers]
        names = " ".join(objects)

        def uids() -> set[str]:
            columns = "--no-headers -o custom-columns=:metadata.uid"
            return set(self.shell(f"kubectl get --ignore-not-found {columns} {names}").split())

        deleted = uids()
        # kubectl's own wait can hang when the controller creates objects with the same names.
        self.shell(f"kubectl delete --wait=false {names}")
        eventually("the deletion", lambda: deleted.isdisjoint(uids()))

    def expect_waiting(self, number: int, reason: str):
        """Expects that this member logs `reason` to wait, and that no probe would end it."""
        pod = self.pod(number)
        eventually(reason, lambda: re.search(reason, pod.container.log.read_text()))
        self.assertTrue(pod.passes("startupProbe") and pod.passes("livenessProbe"))
        self.assertFalse(pod.passes("readinessProbe"))

    @contextlib.contextmanager
    def writer(self, scheme: str):
        """Meanwhile, a client writes through the Service. `settled` checks what was acknowledged."""
        files = Mount(self.folder, "/files")
        client = Container(load_image(), [], {}, [files], resolver_settings=RESOLVER)
        flags = f"--endpoints={scheme}://coracle:2379 --dial-timeout=10s {self.login}"
        if scheme == "https":
            flags += " --cacert=/files/ca.crt --cert=/files/tls.crt --key=/files/tls.key"
        earlier = len(self.acknowledged)
        stopped = threading.Event()

        def write():
            while not stopped.wait(0.5):
                key = f"written/{len(self.acknowledged)}"
                with contextlib.suppress(Failed):
                    client.run(f"etcdctl {flags} put {key} value")
                    self.acknowledged.add(key)

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
        self.assertGreater(len(self.acknowledged), earlier)
