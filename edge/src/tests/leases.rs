//! Leases in a three-member store expire on time, and never early.

use super::*;

const SECOND: u64 = 1_000;
/// How late a lease may expire: the longest election, plus the time until the leader next checks
/// for expired leases.
const MAX_DELAY: u64 = 5 * SECOND;

impl TestCluster {
    /// Grants lease 7 with one key, and returns the time at which the grant was sent.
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

    fn run_for(&mut self, millis: u64) {
        let end = self.now + millis;
        while self.now < end {
            self.step();
        }
    }

    fn has_key(&mut self, index: usize) -> bool {
        self.retry_until_ok(index, "/v3/kv/range", &json!({ "key": "YQ==" })).0["count"] == "1"
    }

    /// Calls `fault` every few seconds, and checks that the key expires soon after `deadline`.
    fn assert_expires_at(&mut self, deadline: u64, mut fault: impl FnMut(&mut TestCluster)) {
        let mut next_fault = self.now;
        loop {
            if self.now >= next_fault {
                fault(self);
                self.has_key(0);
                next_fault = self.now + 2 * SECOND;
            }
            let read_at = self.now;
            if !self.has_key(0) {
                break;
            }
            // An election may begin just before the lease expires.
            assert!(
                read_at < deadline + 2 * MAX_DELAY,
                "it lives {} ms too long",
                read_at - deadline
            );
        }
        assert!(self.now >= deadline, "it expired {} ms early", deadline - self.now);
    }

    fn rows_written(&self) -> usize {
        self.rows.iter().map(|rows| rows.0.lock().rows_written).sum()
    }
}

fn restart_leader(cluster: &mut TestCluster) {
    let leader = cluster.leader();
    cluster.restart_member(leader);
}

fn restart_all(cluster: &mut TestCluster) {
    (0..3).for_each(|index| cluster.restart_member(index));
}

#[test]
fn a_lease_expires_on_time_while_members_restart_every_few_seconds() {
    for fault in [restart_leader, restart_all] {
        let mut cluster = TestCluster::start();
        cluster.grant(40);
        cluster.run_for(15 * SECOND);
        let renewed = cluster.renew(1).unwrap();
        cluster.run_for(15 * SECOND);
        cluster.assert_expires_at(renewed + 40 * SECOND, fault);
        cluster.run_for(2 * SECOND);
        assert!(cluster.rows.iter().all(|rows| rows.metadata_names("renewed-").is_empty()));
    }
}

#[test]
fn a_lease_that_expired_while_all_members_were_down_is_revoked() {
    let mut cluster = TestCluster::start();
    cluster.grant(600);
    // The lease's renewal mark is now in the WAL but not yet flushed to the backend, so the restart
    // replays it.
    cluster.run_for(SECOND);
    cluster.now += 700 * SECOND;
    restart_all(&mut cluster);
    cluster.leader();
    cluster.run_for(MAX_DELAY);
    assert!(!cluster.has_key(0));
}

#[test]
fn new_leader_honours_a_renewal_it_missed_while_isolated() {
    let mut cluster = TestCluster::start();
    cluster.grant(60);
    cluster.run_for(40 * SECOND);
    let leader = cluster.leader();
    let isolated_member = (leader + 1) % 3;
    cluster.isolated = Some(isolated_member);
    let renewed = cluster.renew(leader).unwrap();
    cluster.isolated = None;
    cluster.run_for(2 * SECOND);
    let (status, _) = cluster.retry_until_ok(isolated_member, "/v3/maintenance/status", &json!({}));
    let target = json!({ "targetID": status["header"]["member_id"] });
    cluster.retry_until_ok(leader, "/v3/maintenance/transfer-leadership", &target);
    assert_eq!(cluster.leader(), isolated_member);
    cluster.assert_expires_at(renewed + 60 * SECOND, |_| {});
}

#[test]
fn no_acknowledged_renewal_is_lost_under_random_faults() {
    for seed in 0..8 {
        let (mut cluster, mut random) = (TestCluster::start(), SplitMix64(seed));
        let mut renewed = cluster.grant(30);
        for _ in 0..25 {
            let index = random.next_u64() as usize % 3;
            match random.next_u64() % 8 {
                0 => cluster.restart_member(index),
                1 => restart_all(&mut cluster),
                2 => cluster.isolated = Some(index),
                3 => cluster.isolated = None,
                _ if cluster.isolated == Some(index) => {}
                _ => renewed = cluster.renew(index).unwrap_or(renewed),
            }
            cluster.run_for(random.next_u64() % (3 * SECOND));
            let reachable = cluster.isolated.map_or(index, |isolated| (isolated + 1) % 3);
            assert!(cluster.has_key(reachable) || cluster.now >= renewed + 30 * SECOND, "{seed}");
        }
        cluster.isolated = None;
        while cluster.has_key(0) {
            restart_all(&mut cluster);
            cluster.run_for(6 * SECOND);
            assert!(cluster.now < renewed + 120 * SECOND, "{seed}: the lease does not expire");
        }
        assert!(cluster.now >= renewed + 30 * SECOND, "{seed}");
    }
}

#[test]
fn a_renewal_writes_one_row_in_each_member() {
    let mut cluster = TestCluster::start();
    cluster.grant(10);
    cluster.run_for(6 * SECOND);
    let before = cluster.rows_written();
    for round in 0..20 {
        cluster.renew(round % 3).unwrap();
        cluster.run_for(3 * SECOND);
    }
    assert_eq!(cluster.rows_written() - before, 20 * 3);
}
