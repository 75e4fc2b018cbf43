//! Leases end on time in a store of three members, and never early.

use super::*;

const SECOND: u64 = 1_000;
/// How late a lease may end: by the longest election, and the time until the leader looks.
const LATE: u64 = 5 * SECOND;

impl TestCluster {
    /// Grants lease 7 with one key, and returns the time before that.
    fn grant(&mut self, ttl: u64) -> u64 {
        let (leader, sent) = (self.leader(), self.now);
        self.retry_until_ok(leader, "/v3/lease/grant", &json!({ "TTL": ttl, "ID": 7 }));
        self.retry_until_ok(leader, "/v3/kv/put", &json!({ "key": "YQ==", "lease": 7 }));
        sent
    }

    /// Renews the lease. Returns the time of the request if the renewal was acknowledged.
    fn renew(&mut self, index: usize) -> Option<u64> {
        let (sent, call) =
            (self.now, self.send_request(index, "/v3/lease/keepalive", br#"{"ID":7}"#));
        self.await_response(call).1["result"]["TTL"].is_string().then_some(sent)
    }

    fn pass(&mut self, millis: u64) {
        let end = self.now + millis;
        while self.now < end {
            self.step();
        }
    }

    fn has_key(&mut self, index: usize) -> bool {
        self.retry_until_ok(index, "/v3/kv/range", &json!({ "key": "YQ==" })).0["count"] == "1"
    }

    /// Calls `fault` every few seconds, and checks that the key ends soon after `deadline`.
    fn ends_at(&mut self, deadline: u64, mut fault: impl FnMut(&mut TestCluster)) {
        let mut next_fault = self.now;
        loop {
            if self.now >= next_fault {
                fault(self);
                self.has_key(0);
                next_fault = self.now + 2 * SECOND;
            }
            let asked = self.now;
            if !self.has_key(0) {
                break;
            }
            // An election may begin just before the lease ends.
            assert!(asked < deadline + 2 * LATE, "it lives {} ms too long", asked - deadline);
        }
        assert!(self.now >= deadline, "it has ended {} ms early", deadline - self.now);
    }

    fn written(&self) -> usize {
        self.rows.iter().map(|rows| rows.0.lock().written).sum()
    }
}

fn lose_leader(group: &mut TestCluster) {
    let leader = group.leader();
    group.restart_member(leader);
}

fn lose_all(group: &mut TestCluster) {
    (0..3).for_each(|index| group.restart_member(index));
}

#[test]
fn a_lease_ends_on_time_while_members_restart_every_few_seconds() {
    for fault in [lose_leader, lose_all] {
        let mut group = TestCluster::start();
        group.grant(40);
        group.pass(15 * SECOND);
        let renewed = group.renew(1).unwrap();
        group.pass(15 * SECOND);
        group.ends_at(renewed + 40 * SECOND, fault);
        group.pass(2 * SECOND);
        assert!(group.rows.iter().all(|rows| rows.metadata_names("renewed-").is_empty()));
    }
}

#[test]
fn a_lease_ends_that_has_expired_while_no_member_ran() {
    let mut group = TestCluster::start();
    group.grant(600);
    // The mark is only in the log then, and the next start applies it again.
    group.pass(SECOND);
    group.now += 700 * SECOND;
    lose_all(&mut group);
    group.leader();
    group.pass(LATE);
    assert!(!group.has_key(0));
}

#[test]
fn a_renewal_that_one_member_has_missed_counts_when_that_member_leads() {
    let mut group = TestCluster::start();
    group.grant(60);
    group.pass(40 * SECOND);
    let leader = group.leader();
    let away = (leader + 1) % 3;
    group.isolated = Some(away);
    let renewed = group.renew(leader).unwrap();
    group.isolated = None;
    group.pass(2 * SECOND);
    let (status, _) = group.retry_until_ok(away, "/v3/maintenance/status", &json!({}));
    let target = json!({ "targetID": status["header"]["member_id"] });
    group.retry_until_ok(leader, "/v3/maintenance/transfer-leadership", &target);
    assert_eq!(group.leader(), away);
    group.ends_at(renewed + 60 * SECOND, |_| {});
}

#[test]
fn no_acknowledged_renewal_is_lost_in_random_faults() {
    for seed in 0..8 {
        let (mut group, mut random) = (TestCluster::start(), SplitMix64(seed));
        let mut renewed = group.grant(30);
        for _ in 0..25 {
            let index = random.next_u64() as usize % 3;
            match random.next_u64() % 8 {
                0 => group.restart_member(index),
                1 => lose_all(&mut group),
                2 => group.isolated = Some(index),
                3 => group.isolated = None,
                _ if group.isolated == Some(index) => {}
                _ => renewed = group.renew(index).unwrap_or(renewed),
            }
            group.pass(random.next_u64() % (3 * SECOND));
            let reachable = group.isolated.map_or(index, |cut| (cut + 1) % 3);
            assert!(group.has_key(reachable) || group.now >= renewed + 30 * SECOND, "{seed}");
        }
        group.isolated = None;
        while group.has_key(0) {
            lose_all(&mut group);
            group.pass(6 * SECOND);
            assert!(group.now < renewed + 120 * SECOND, "{seed}: the lease does not end");
        }
        assert!(group.now >= renewed + 30 * SECOND, "{seed}");
    }
}

#[test]
fn a_renewal_writes_one_row_in_each_member() {
    let mut group = TestCluster::start();
    group.grant(10);
    group.pass(6 * SECOND);
    let before = group.written();
    for round in 0..20 {
        group.renew(round % 3).unwrap();
        group.pass(3 * SECOND);
    }
    assert_eq!(group.written() - before, 20 * 3);
}
