"""The chart's members keep their data through lost volumes, upgrades and changes of their number."""

import json

from release import NO_PASSWORD, SECURE, MembersTest
from support import Failed, blocks, eventually

# A member reports only the first silent one.
IS_SILENT = r" \(\S+\) has not confirmed that it is empty"


class ChartTest(MembersTest):
    def test_a_secure_cluster_grows_and_survives_the_loss_of_some_and_all_volumes(self):
        self.create_secrets()
        self.create_backup_claim()
        self.shell("age-keygen -o identity; kubectl create secret generic age --from-file=identity")
        backup = "backup.claim=backups,backup.compress=true,backup.identitySecret=age"
        self.helm(f'{SECURE} --set {backup} --set "backup.encryptTo={{$(age-keygen -y identity)}}"')
        three = self.settled(3)
        with self.writer("https"):
            self.lose_volumes(0)
            self.assertEqual(self.settled(3), three)
            self.helm("--set replicas=5")
            five = self.settled(5)
            self.assertLess(three.items(), five.items())
            self.lose_volumes(1, 4)
            self.assertEqual(self.settled(5), five)

        self.wait_for_backup()
        self.node.held.add("coracle-4")
        self.lose_volumes(0, 1, 2, 3, 4)
        self.expect_waiting(0, f"coracle-4{IS_SILENT}")
        self.node.held.clear()
        restored = self.settled(5)
        self.assertNotEqual(restored["cluster"], five["cluster"])
        self.put("after-the-restore")
        self.lose_volumes(2)
        self.assertEqual(self.settled(5), restored)

    def test_one_member_grows_to_five_and_shrinks_by_the_printed_steps(self):
        # The policy would reject the rollback below.
        self.helm("--set replicas=1,admissionPolicy=false")
        one = self.settled(1)
        self.put("alone")
        self.helm("--set replicas=3")
        three = self.settled(3)
        self.assertLess(one.items(), three.items())

        # The first member must not begin anew while the others are silent.
        self.node.held.update(["coracle-1", "coracle-2"])
        self.shell("kubectl delete pod coracle-1 coracle-2")
        self.lose_volumes(0)
        self.expect_waiting(0, f"coracle-1{IS_SILENT}")
        self.node.held.clear()
        self.assertEqual(self.settled(3), three)

        self.helm("--set replicas=5")
        five = self.settled(5)
        self.shell("helm rollback coracle --wait")
        self.put("with-three-of-five")
        self.helm("--set replicas=5")
        self.assertEqual(self.settled(5), five)

        orphan, list_members, remove, delete = self.refusal("--set replicas=3", "remain voters")
        self.shell(orphan)
        for number in [4, 3]:
            member = f"{five[f'coracle-{number}']:x}"
            pod = self.pod(number)
            self.assertIn(member, self.shell(list_members))
            # Members accept the change only after they have been connected for five seconds.
            eventually("the removal", lambda it=member: self.shell(remove.replace("ID", it)))
            self.shell(delete.replace("NUMBER", str(number)))
            # A removed member ends by itself.
            pod.fault = None
        self.helm("--set replicas=3")
        self.assertEqual(self.settled(3), three)

    def test_five_members_wait_after_a_lost_majority_until_they_are_recovered(self):
        self.helm("--set replicas=5")
        self.settled(5)
        self.put("before-the-loss")
        self.settled(5)
        self.node.held.update(["coracle-3", "coracle-4"])
        self.shell("kubectl delete pod coracle-3 coracle-4")
        self.lose_volumes(0, 1, 2)
        self.expect_waiting(0, f"coracle-3{IS_SILENT}")
        self.node.held.clear()
        for number in range(3):
            self.expect_waiting(number, "has data")
        self.lose_volumes(3)
        (recover,) = blocks("chart.md", "Recover from a lost majority")
        self.shell(recover.replace("coracle-1", "coracle-4"))
        self.settled(5)

    def test_settings_change_and_a_new_release_continues_with_the_volumes(self):
        self.create_secrets()
        flags = "--set tls.secret=coracle-tls,tls.clientCertAuth=false,console.enabled=true"
        self.helm(flags)
        three = self.settled(3)
        self.put("before-the-password")
        self.helm(SECURE)
        self.settled(3)
        with self.assertRaisesRegex(Failed, "user name is empty"):
            self.pod(0).container.run("etcdctl get any")
        self.lose_volumes(1)
        self.assertEqual(self.settled(3), three)

        # The binary of the tests has no page, but leads to its address.
        answer = self.shell(f"""curl -sSfi --cacert ca.crt https://localhost:2390 \
            --connect-to ::{self.pod(0).container.address}:""")
        self.assertRegex(answer, "(?i)location: .*console")

        started = len(self.node.pods)
        rules = [{"user": "root", "leases": 1, "bytes-per-second": 20_000_000}]
        self.helm(f"--set-json 'limits.rules={json.dumps(rules)}'")
        grant = f"! kubectl exec coracle-0 -- etcdctl {self.login} lease grant 600 2>&1"
        eventually("the limit", lambda: "too many requests" in self.shell(grant))
        self.assertEqual(len(self.node.pods), started)

        orphan, disable = self.refusal(NO_PASSWORD, "auth disable")
        self.shell(orphan)
        self.helm(NO_PASSWORD)
        self.settled(3)
        self.shell(disable.replace("PASSWORD", "$(cat password)"))
        self.login = ""

        self.shell("helm uninstall coracle")
        eventually("the end of the pods", lambda: not self.api.get("pods")["items"])
        self.helm(flags)
        self.assertEqual(self.settled(3), three)
