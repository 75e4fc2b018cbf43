"""The manual's recipes for Compose and Kubernetes start working clusters."""

import functools
import json
import shlex
import unittest
from pathlib import Path

from cert_manager import issue
from engine import Container, Mount, load_image, network
from release import MembersTest
from support import ARCHIVE, SERVICE_NAMES, VERSION, Failed, blocks, eventually, new_folder, shell

# A certificate for root from the issuer above the CA.
STRANGER = """
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: stranger }
spec: { commonName: root, secretName: stranger, issuerRef: { name: coracle-self-signed } }
"""


class KubernetesTest(MembersTest):
    def test_the_shortest_installation(self):
        (self.folder / f"coracle-{VERSION}-linux-amd64.oci.tar").symlink_to(ARCHIVE)
        (recipe,) = blocks("deploy.md", "Kubernetes")
        self.shell(recipe.replace("docker://${REGISTRY:?}/", "--insecure-policy oci:"))
        self.acknowledged.add("greeting")
        self.settled(3)

    def test_the_installation_with_tls_and_a_password(self):
        self.create_secrets()
        self.shell(blocks("chart.md", "Install with TLS and a password")[1])
        self.acknowledged.add("greeting")
        self.settled(3)
        self.shell(*blocks("chart.md", "Rotate the root password"))
        self.login = f"--user=root:{(self.folder / 'password').read_text()}"
        self.settled(3)
        self.lose_volumes(2)
        self.settled(3)
        self.ctl("endpoint health --cluster")
        member = self.pod(0).container
        with self.assertRaisesRegex(Failed, "permission denied"):
            member.run("etcdctl get greeting")

        self.shell("""openssl req -new -newkey rsa:2048 -nodes -keyout app.key -subj /CN=app |
            openssl x509 -req -out app.crt -CA ca.crt -CAkey ca.key""")

        def version(name: str, port: int) -> str:
            return self.shell(f"""curl -sSf --cacert ca.crt --cert {name}.crt --key {name}.key \
                --resolve coracle:{port}:{member.address} https://coracle:{port}/version""")

        # A client's certificate opens only the clients' port.
        self.assertIn("etcdserver", version("app", 2379))
        self.assertIn("etcdserver", version("tls", 2380))
        with self.assertRaises(Failed):
            version("app", 2380)

    def test_point_in_time_recovery(self):
        self.create_backup_claim()
        self.helm("--set backup.claim=backups")
        former = self.settled(3)
        self.put("good")
        variables = f"source=/var/backups/coracle before={self.shell('date -Ins')}\n"
        self.ctl("put mistake value")
        self.wait_for_backup()

        check, empty, restore = blocks("chart.md", "Restore a point in time")
        self.shell(variables + check)
        self.shell(empty)
        self.expect_waiting(0, "needs a snapshot")
        self.shell(variables + restore)
        self.assertNotEqual(self.settled(3)["cluster"], former["cluster"])
        self.assertEqual(self.ctl("get mistake"), "")

        # The handover was used once: the next loss restores the new cluster's own backup.
        self.put("later")
        self.wait_for_backup()
        self.lose_volumes(0, 1, 2)
        self.settled(3)

    def test_the_installation_with_cert_manager_and_renewals(self):
        self.define("cert-manager.io", "Certificate", "Issuer")
        recipe, manifest = blocks("chart.md", "Install with cert-manager")
        # The pods cannot become ready before this test has issued the certificate.
        self.shell(recipe.replace("--wait", ""))
        self.shell(manifest)
        root, issued, client = (issue(name) for name in ["coracle-ca", "coracle", "app"])
        members = self.settled(3)
        self.put("issued")

        def version(secret: Path, host: str = "coracle") -> str:
            flags = f"--cacert {client}/ca.crt --cert {secret}/tls.crt --key {secret}/tls.key"
            flags += f" --resolve {host}:2379:{self.pod(0).container.address}"
            return self.shell(f"curl -sSf {flags} https://{host}:2379/version")

        for host in SERVICE_NAMES:
            self.assertIn("etcdserver", version(client, host))

        # The members trust only the CA that the issuer signs with, which outlives their renewals.
        self.assertEqual((issued / "ca.crt").read_text(), (root / "tls.crt").read_text())
        self.shell(f"openssl x509 -in {root}/tls.crt -checkend {9 * 365 * 86400}")
        self.shell("kubectl create -f -", input=STRANGER)
        stranger = issue("stranger")
        with self.assertRaises(Failed):
            version(stranger)

        issue("coracle-ca")
        renewed = issue("coracle")
        self.assertNotEqual((renewed / "ca.crt").read_text(), (client / "ca.crt").read_text())
        self.shell(f"cp {renewed}/* .")

        def serves_renewed(number: int) -> bool:
            served = self.shell(f"""openssl s_client -cert tls.crt -key tls.key \
                -connect {self.pod(number).container.address}:2379""")
            return (renewed / "tls.crt").read_text() in served

        for number in range(3):
            eventually("the renewed certificate", functools.partial(serves_renewed, number))
        # This client still has its first certificate, and the first version of the CA's.
        self.assertIn("etcdserver", version(client))
        with self.writer("https"):
            self.lose_volumes(2)
            self.assertEqual(self.settled(3), members)


class RestoreTest(unittest.TestCase):
    """The image has no shell, so every step is a command of Coracle."""

    def start(self, names: list[str], flag: str, backups: Mount) -> list[Container]:
        members = []
        for name in names:
            command = f"""etcd --container {flag} --name={name}
                --advertise-client-urls=http://{name}:2379 --listen-peer-urls=http://0.0.0.0:2380
                --initial-advertise-peer-urls=http://{name}:2380
                --initial-cluster={",".join(f"{it}=http://{it}:2380" for it in names)}
                --join={",".join(f"http://{it}:2379" for it in names)}"""
            volumes = [backups, *(Mount(new_folder(), it) for it in ["/var/lib/coracle", "/tmp"])]
            members.append(Container(load_image(), command.split(), {}, volumes))
            self.addCleanup(members[-1].remove)
            self.hosts.append(f"{members[-1].address} {name}")
        network().publish(self.hosts)
        for member in members:
            member.start()
        return members

    def test_a_backup_is_restored_under_other_names_while_its_cluster_runs(self):
        self.hosts = []
        backups = new_folder()
        (original,) = self.start(["original"], "--backup-to=/backups", Mount(backups, "/backups"))
        eventually("the member", lambda: original.run("etcdctl put colour blue"))
        eventually("the backup", lambda: original.run("coracle utl backup list /backups"))
        before = shell("date -Ins")
        original.run("etcdctl put colour red")

        read_only = Mount(backups, "/backups", read_only=True)
        copies = self.start(["a", "b", "c"], "--start-from-snapshot", read_only)
        eventually("the reason", lambda: "coracle restore" in copies[0].log.read_text())
        restore = f"coracle restore /backups --time={before}"
        with self.assertRaisesRegex(Failed, "run this command on a only"):
            copies[1].run(restore)
        eventually("the time in the backup", lambda: original.run(f"{restore} --dry-run"))
        self.assertIn("Handed the state to a", copies[0].run(restore))

        for copy in copies:
            read = functools.partial(copy.run, "etcdctl get colour")
            self.assertEqual(eventually("the restored member", read), "colour\nblue")
        members = json.loads(copies[0].run("etcdctl member list -w json"))["members"]
        self.assertCountEqual([member["name"] for member in members], "abc")
        self.assertEqual(original.run("etcdctl get colour"), "colour\nred")
        self.assertEqual(len(original.run("etcdctl member list").splitlines()), 1)


class ComposeTest(unittest.TestCase):
    def up(self, services: dict):
        """Starts the services with empty volumes, and waits until they are healthy."""
        for name, service in services.items():
            self.assertEqual(service["image"], f"coracle:{VERSION}")
            volumes = [Mount(new_folder(), volume["target"]) for volume in service["volumes"]]
            container = Container(load_image(), service["command"], service["environment"], volumes)
            self.addCleanup(container.remove)
            self.containers[name] = container
            network().publish([f"{it.address} {host}" for host, it in self.containers.items()])
            container.start()
        for name, service in services.items():
            eventually(name, functools.partial(self.is_healthy, name, service["healthcheck"]))

    def is_healthy(self, name: str, check: dict) -> bool:
        container = self.containers[name]
        self.assertTrue(container.is_running(), container.log.read_text())
        container.run(shlex.join(check["test"][1:]))
        return True

    def test_three_members_start_and_one_returns_without_its_volume(self):
        (recipe,) = blocks("deploy.md", "Docker Compose")
        script = recipe.split("docker load")[0] + "docker-compose config --format json"
        services = json.loads(shell(script, cwd=new_folder()))["services"]
        self.containers = {}
        self.up(services)
        self.containers["n1"].run(recipe.split("docker compose exec n1")[1])
        self.containers["n1"].remove()
        self.up({"n1": services["n1"]})
        self.assertEqual(self.containers["n1"].run("etcdctl get greeting"), "greeting\nhello")
