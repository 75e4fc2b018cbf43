"""Helm and a real API server accept the chart, and refuse values and changes that would do harm."""

import json

from release import NO_PASSWORD, SECURE, STATEFUL_SET, ApiTest
from support import AGE_KEY, CHART, REPOSITORY, VERSION, Failed, blocks, eventually, released_chart

WRONG_VALUES = {
    "replicas=2": "replicas",
    "replicaCount=3": "replicaCount",
    "storage.size=8": "size",
    "compaction.mode=revision": "number of revisions",
    "limits.rules[0].watchers=1": "rules",
    "limits.rules[0].user=a,limits.rules[0].watches=1": "watches",
    "backup.s3=/folder": "s3",
    "backup.s3=s3://bucket,backup.claim=claim": "only one",
    "backup.credentialsSecret=keys": "set backup.s3 or backup.claim",
    f"backup.s3=s3://bucket,backup.encryptTo={AGE_KEY}": "private key",
    f"fullnameOverride={'a' * 53}": "at most 52",
}
NETWORK_POLICIES = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: deny }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: coracle }
    matchExpressions: [{ key: app, operator: NotIn, values: [coracle-other] }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: egress }
spec: { podSelector: {}, policyTypes: [Egress] }
"""


class ChangesTest(ApiTest):
    def wait_for_pods(self, count: int):
        eventually("the pods", lambda: len(self.api.get("pods")["items"]) == count)

    def test_right_values_are_accepted_and_wrong_ones_named(self):
        for values, reason in WRONG_VALUES.items():
            self.refusal(f"--set '{values}'", reason)
        self.define("monitoring.coreos.com", "PodMonitor", "PrometheusRule")
        self.define("cert-manager.io", "Certificate", "Issuer")
        (example,) = blocks("chart.md", "Backups, limits, the console and alerts", "yaml")
        (self.folder / "example.yaml").write_text(example)
        everything = f"-f example.yaml -f '{REPOSITORY}/tests/containers/every-value.yaml'"
        for flags in ["", "--set replicas=1", SECURE, everything]:
            self.shell(f"""helm lint --strict {CHART.name} {flags}
                helm template store {CHART.name} {flags} |
                    kubectl create --dry-run=server --validate=strict -f -""")
        self.helm(everything)
        self.wait_for_pods(5)

        groups = json.loads(self.shell("kubectl get prometheusrule coracle -o json"))["spec"][
            "groups"
        ]
        rules = (REPOSITORY / "deploy/prometheus/rules.yaml").read_text()
        self.assertEqual(sum(len(group["rules"]) for group in groups), rules.count("- alert:"))

    def test_harmful_changes_are_refused_with_steps(self):
        self.helm(SECURE)
        self.wait_for_pods(3)
        self.refusal("--set replicas=1", "member remove")
        self.refusal("--set tls.secret=", "tls.secret is empty")
        self.refusal("--set tls.secret=,tls.enabled=false", "make-mirror")
        self.refusal(NO_PASSWORD, "auth disable")
        self.refusal("--set fullnameOverride=other", "fullnameOverride=coracle")
        self.refusal("--set storage.className=fast", "cascade=orphan")
        self.refusal("--set storage.className=-", "cascade=orphan")
        self.helm("--set storage.size=8192Mi")
        self.shell(self.refusal("--set storage.size=16Gi", "patch pvc")[0])
        self.helm("--set storage.size=16Gi")

        self.shell("helm uninstall coracle")
        self.refusal(f"{SECURE} --set replicas=1", "member remove")
        self.refusal("", "make-mirror")
        self.helm(SECURE)

    def test_only_an_explicit_value_ends_a_protection(self):
        # Each has the flag that enables it, and the one that ends it.
        protections = {
            "backup.s3": ("--set backup.claim=a", "--set backup.enabled=false"),
            "backup.encryptTo": (
                f"--set backup.encryptTo={AGE_KEY},backup.startFromBackup=false",
                "--set-json backup.encryptTo=[]",
            ),
            "auditLog": ("--set auditLog=true", "--set auditLog=false"),
            "limits.rules": ("--set limits.rules[0].user=a", "--set-json limits.rules=[]"),
            "networkPolicy.allowFrom": (
                "--set-json networkPolicy.allowFrom=[]",
                "--set networkPolicy.allowFrom=all",
            ),
        }
        upgrade = f"helm upgrade --install coracle {CHART.name}"
        self.helm(" ".join(on for on, _ in protections.values()))
        with self.assertRaisesRegex(Failed, "backup.encryptTo"):
            self.shell(f"{upgrade} --reset-then-reuse-values --set backup.encryptTo=null")
        for name in protections:
            others = [on for key, (on, _) in protections.items() if key != name]
            # Without a destination, the key for encryption is an error of its own.
            flags = " ".join(others[1:] if name == "backup.s3" else others)
            with self.subTest(name), self.assertRaisesRegex(Failed, f"would drop {name}"):
                self.shell(f"{upgrade} {flags}")
        self.shell(f"{upgrade} {' '.join(off for _, off in protections.values())}")
        self.shell(upgrade)

    def test_the_network_policy_does_not_widen_an_earlier_one(self):
        def admits_clients(name: str) -> bool:
            self.shell(f"helm upgrade --install {name} {CHART.name} --set replicas=1")
            return "2379" in self.shell(f"kubectl get networkpolicy {name}-members -o yaml")

        self.assertTrue(admits_clients("coracle"))
        self.shell("kubectl create -f -", input=NETWORK_POLICIES)
        self.assertTrue(admits_clients("coracle"))
        self.assertTrue(admits_clients("coracle-other"))
        # The second run upgrades the release.
        for _ in range(2):
            self.assertFalse(admits_clients("coracle-closed"))

    def test_an_upgrade_from_the_previous_chart_keeps_the_pod_template(self):
        def template() -> dict:
            return self.api.call("GET", STATEFUL_SET)["spec"]["template"]

        values = f"{SECURE} --set backup.claim=backups,serviceAccount.name=own,image.tag={VERSION}"
        self.shell(f"helm install coracle {released_chart()} {values}")
        released = template()
        self.shell(f"helm upgrade coracle {CHART.name} --reset-then-reuse-values")
        self.assertEqual(template(), released)
        self.define("cert-manager.io", "Certificate", "Issuer")
        self.helm("--set tls.issuer.name=ca,service.type=NodePort,serviceAccount.create=true")
        self.assertEqual(template(), released)
        self.shell(f"helm upgrade coracle {CHART.name} --reset-values {values}")
        self.assertEqual(template(), released)

    def exposure(self, name: str) -> tuple[str, int | None]:
        spec = self.api.get(f"services/{name}")["spec"]
        return spec["type"], spec["ports"][0].get("nodePort")

    def patch_service(self, name: str, kind: str):
        patch = json.dumps({"spec": {"type": kind}})
        self.shell(f"kubectl patch service {name} -p '{patch}'")

    def test_an_upgrade_asks_for_a_patched_type_and_a_rollback_restores_the_recorded_one(self):
        # --server-side=false applies changes as Helm 3 does.
        for name, apply in {"coracle-a": "true --force-conflicts", "coracle-b": "false"}.items():
            with self.subTest(apply):
                # The pinned tag keeps the pods' image across the charts' versions.
                flags = f"--set=replicas=1,image.tag={VERSION} --server-side={apply}"
                upgrade = f"helm upgrade {name} {CHART.name} {flags}"
                pods = f"kubectl get statefulset {name} -o jsonpath={{.spec.template}}"
                self.shell(f"helm install {name} {released_chart()} {flags}")
                self.patch_service(name, "NodePort")
                before = self.exposure(name), self.shell(pods)
                with self.assertRaisesRegex(Failed, "set service.type=NodePort"):
                    self.shell(f"{upgrade} --reset-then-reuse-values")
                notes = self.shell(f"{upgrade} --set=service.type=NodePort")
                self.assertIn("The Service is exposed", notes)
                self.assertEqual((self.exposure(name), self.shell(pods)), before)

                self.shell(upgrade)
                self.patch_service(name, "LoadBalancer")
                self.shell(f"{upgrade} --set=service.type=LoadBalancer")
                self.shell(f"helm rollback {name} --server-side={apply}")
                self.assertEqual(self.exposure(name), ("ClusterIP", None))

    def test_an_exposed_service_can_be_closed(self):
        closed = ("ClusterIP", None)
        for name, apply in {"coracle-a": "true --force-conflicts", "coracle-b": "false"}.items():
            with self.subTest(apply):
                flags = f"--set=replicas=1 --server-side={apply}"
                upgrade = f"helm upgrade {name} {CHART.name} {flags}"
                install = f"helm install {name} {released_chart()} {flags}"
                self.shell(f"{install} --set=service.type=LoadBalancer")
                self.shell(f"{upgrade} --reset-then-reuse-values")
                self.assertEqual(self.exposure(name)[0], "LoadBalancer")
                self.shell(f"{upgrade} --reuse-values --set=service.type=ClusterIP")
                self.assertEqual(self.exposure(name), closed)

                self.patch_service(name, "NodePort")
                self.shell(f"{upgrade} --set=service.type=ClusterIP")
                self.assertEqual(self.exposure(name), closed)
                self.shell(f"{upgrade} --set=service.type=NodePort")
                self.assertEqual(self.exposure(name)[0], "NodePort")
                self.shell(upgrade)
                self.assertEqual(self.exposure(name), closed)

    def test_an_issuer_without_a_stable_ca_is_refused(self):
        self.define("cert-manager.io", "Certificate", "Issuer", "ClusterIssuer")
        self.create_issuer("ClusterIssuer", "self", {"selfSigned": {}})
        self.create_issuer("Issuer", "public", {"acme": {}})
        self_signed = "--set tls.issuer.name=self,tls.issuer.kind=ClusterIssuer"
        self.refusal(self_signed, "is SelfSigned")
        self.refusal("--set tls.issuer.name=public", "uses ACME")
        self.helm(f"{self_signed},tls.issuer.skipCheck=true")
        self.refusal("--set tls.issuer.name=,tls.enabled=false", "make-mirror")

        self.shell("kubectl create secret generic coracle-tls")
        own = "--set tls.issuer.create=true,tls.issuer.name=,tls.issuer.kind=Issuer"
        self.refusal(own, "would replace the CA")
        self.shell("kubectl create secret generic coracle-ca")
        self.helm(own)
        self.shell("helm uninstall coracle && kubectl get certificate/coracle-ca issuer/coracle-ca")
        self.helm(own)

    def test_a_release_upgrades_with_values_that_the_api_server_rewrites(self):
        self.helm("--set storage.size=1.1Gi,storage.className=-")
        self.helm("--set replicas=5")
        self.helm("--set storage.size=1126.4MiB")
        self.refusal("--set storage.size=1Gi", "cascade=orphan")
        self.refusal("--set storage.className=", "cascade=orphan")

    def test_on_openshift_only_running_pods_keep_the_default_user(self):
        def user() -> int | None:
            pod = self.api.call("GET", STATEFUL_SET)["spec"]["template"]["spec"]
            return pod["securityContext"].get("runAsUser")

        self.helm()
        self.wait_for_pods(3)
        self.define("security.openshift.io", "Constraint")
        eventually("the API", lambda: "openshift" in self.shell("kubectl api-versions"))
        self.helm()
        self.assertEqual(user(), 65532)
        self.shell("helm uninstall coracle")
        self.wait_for_pods(0)
        self.helm()
        self.assertIsNone(user())

    def test_the_api_server_refuses_what_bypasses_the_chart(self):
        self.helm()
        # An installer with rights only in the namespace gets no policy; the first release keeps it.
        self.shell("""kubectl create role tenant --verb='*' --resource='*.*'
            kubectl create rolebinding tenant --role=tenant --user=tenant""")
        self.shell(f"helm install coracle-tenant {CHART.name} --kube-as-user=tenant")
        self.helm("--set replicas=5")
        trial = "! kubectl scale statefulset coracle --replicas=0 --dry-run=server 2>&1"
        eventually("the policy", lambda: "remain voters" in self.shell(trial))
        apply = f"helm template coracle {CHART.name} %s | kubectl apply -f -"
        for command in ["helm rollback coracle 1", apply % "--set replicas=3"]:
            with self.assertRaisesRegex(Failed, "remain voters"):
                self.shell(command)
        with self.assertRaisesRegex(Failed, "updates to statefulset spec"):
            self.shell(apply % "--set replicas=5,tls.secret=tls")
        self.assertEqual(self.api.call("GET", STATEFUL_SET)["spec"]["replicas"], 5)
        self.shell("kubectl delete statefulset coracle --cascade=orphan")
