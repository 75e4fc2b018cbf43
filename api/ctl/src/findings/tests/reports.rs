//! Tests of the findings about links, clocks, space, certificates and callers.

use super::*;

/// A healthy test cluster with members `m1`, `m2` and so on. The first one is the leader.
struct TestCluster(Vec<Member>);

impl TestCluster {
    fn new(size: u64) -> TestCluster {
        let contact = |peer| PeerContact {
            peer,
            has_answered: true,
            quiet_ms: 500,
            clock_ahead_ms: Some(0),
            is_one_way: false,
        };
        let member = |id| {
            let report = Report {
                role: if id == 1 { Role::Leader } else { Role::Follower },
                leader: Some(1),
                revision: 9,
                contacts: (1..=size).filter(|peer| *peer != id).map(contact).collect(),
                ..Report::default()
            };
            Member { id, name: format!("m{id}"), report: Some(report), ..Member::default() }
        };
        TestCluster((1..=size).map(member).collect())
    }

    fn report(&mut self, id: u64) -> &mut Report {
        self.0[id as usize - 1].report.as_mut().unwrap()
    }

    fn contact(&mut self, from: u64, to: u64) -> &mut PeerContact {
        self.report(from).contacts.iter_mut().find(|it| it.peer == to).unwrap()
    }

    /// Marks the links between `one` and `others` as broken for the last five minutes.
    fn partition(mut self, one: u64, others: &[u64]) -> TestCluster {
        for (from, to) in others.iter().flat_map(|&other| [(one, other), (other, one)]) {
            self.report(from).unreachable.push(to);
            self.contact(from, to).quiet_ms = 300_000;
        }
        self
    }

    fn skew_clock(mut self, id: u64, ahead_ms: i64) -> TestCluster {
        for other in (1..=self.0.len() as u64).filter(|other| *other != id) {
            *self.contact(other, id).clock_ahead_ms.as_mut().unwrap() += ahead_ms;
            *self.contact(id, other).clock_ahead_ms.as_mut().unwrap() -= ahead_ms;
        }
        self
    }

    fn findings_at(&mut self, viewpoint: u64) -> Vec<Warning> {
        let mut members = self.0.clone();
        for id in &self.report(viewpoint).unreachable {
            members[*id as usize - 1].report = None;
            members[*id as usize - 1].error = Some("timed out".into());
        }
        let cluster = Cluster { viewpoint, now_ms: NOW_MS, members, ..Cluster::default() };
        warnings(&Observer::default().observe(cluster, 0.0))
    }

    fn only_finding_at(&mut self, viewpoint: u64) -> Warning {
        let [warning] = self.findings_at(viewpoint).try_into().unwrap();
        warning
    }

    fn offers_removal_at(&mut self, viewpoint: u64) -> bool {
        self.findings_at(viewpoint)
            .iter()
            .flat_map(|it| &it.commands)
            .any(|it| it.contains("remove"))
    }
}

#[test]
fn every_member_reports_a_dead_link_between_followers() {
    for viewpoint in 1..=3 {
        let found = TestCluster::new(3).partition(2, &[3]).only_finding_at(viewpoint);
        assert_eq!(found.title, "m3 has no connection to m2");
        assert!(found.advice.starts_with("If m1 fails,") && found.commands.is_empty(), "{found:?}");
        assert_eq!(found.severity, Severity::Critical);
    }
}

#[test]
fn a_dead_link_is_critical_only_if_it_blocks_requests_or_an_election() {
    assert_eq!(
        TestCluster::new(5).partition(2, &[3]).only_finding_at(2).severity,
        Severity::Warning
    );
    assert_eq!(
        TestCluster::new(5).partition(1, &[3]).only_finding_at(2).severity,
        Severity::Critical
    );
    let mut two_pairs = TestCluster::new(5).partition(2, &[4, 5]).partition(3, &[4, 5]);
    assert_eq!(two_pairs.findings_at(1)[0].severity, Severity::Critical);
    let mut with_learner = TestCluster::new(4).partition(2, &[4]);
    with_learner.0[3].is_learner = true;
    for viewpoint in 1..=4 {
        assert_eq!(with_learner.only_finding_at(viewpoint).severity, Severity::Warning);
    }
    let found = TestCluster::new(3).partition(1, &[3]).findings_at(3);
    assert_eq!(found[0].title, "m3 cannot reach the leader m1");
}

#[test]
fn removal_is_suggested_only_if_all_responding_members_agree() {
    assert!(!TestCluster::new(3).partition(3, &[1]).offers_removal_at(1));
    assert!(!TestCluster::new(5).partition(5, &[1, 2, 3]).offers_removal_at(1));
    let mut uninformed = TestCluster::new(3).partition(3, &[2]);
    uninformed.report(1).contacts.clear();
    assert!(uninformed.only_finding_at(2).advice.contains("still connected to m1"));
    assert!(!uninformed.offers_removal_at(2));
    uninformed.0[0].report = None;
    assert!(!uninformed.offers_removal_at(2));

    let mut down = TestCluster::new(3).partition(3, &[1, 2]);
    assert!(down.offers_removal_at(2) && !down.offers_removal_at(3));
    // A member that started later must not shorten the reported downtime.
    *down.contact(2, 3) = PeerContact { peer: 3, quiet_ms: 9_000, ..PeerContact::default() };
    assert!(
        down.only_finding_at(2).advice.contains("m3 has not responded for 5 min, since 07:55 UTC.")
    );
}

#[test]
fn a_member_that_has_just_hung_is_not_reported_as_a_dead_link() {
    let mut members = TestCluster::new(3).partition(3, &[1]);
    members.contact(1, 3).quiet_ms = 4_000;
    members.contact(2, 3).quiet_ms = 3_000;
    assert_eq!(members.only_finding_at(1).title, "m3 does not respond to m1");
}

#[test]
fn a_link_that_only_one_side_can_open_is_a_warning() {
    let mut members = TestCluster::new(3);
    members.contact(1, 3).is_one_way = true;
    let Warning { title, severity, .. } = members.only_finding_at(2);
    assert_eq!((&*title, severity), ("m1 cannot open a connection to m3", Severity::Warning));
}

#[test]
fn every_member_blames_the_clock_that_disagrees_with_the_majority() {
    for viewpoint in 1..=3 {
        let title = |id, ahead_ms| {
            TestCluster::new(3).skew_clock(id, ahead_ms).only_finding_at(viewpoint).title
        };
        assert_eq!(title(3, 599_990), "The clock of m3 is 10 min ahead of those of m1 and m2");
        assert_eq!(title(1, -5_000), "The clock of m1 is 5 s behind those of m2 and m3");
    }
    assert_eq!(TestCluster::new(3).skew_clock(2, 900).findings_at(1), []);
    let title = TestCluster::new(2).skew_clock(2, 9_000).only_finding_at(1).title;
    assert_eq!(title, "The clocks of m1 and m2 differ by 9 s");
}

#[test]
fn clock_skew_does_not_make_old_slow_requests_look_recent() {
    let mut members = TestCluster::new(3).skew_clock(3, 600_000);
    members.report(3).slow_requests = vec![SlowRequest { at_ms: NOW_MS, ..<_>::default() }];
    assert_eq!(members.only_finding_at(1).kind, "clock");
}

#[test]
fn space_advice_depends_on_what_fills_the_database() {
    let found = |[size, size_in_use]: [u64; 2], history| {
        let mut members = TestCluster::new(1);
        members.report(1).disk = Disk {
            size: size << 20,
            size_in_use: size_in_use << 20,
            quota: Some(1_000 << 20),
            history_percent: Some(history),
            ..Disk::default()
        };
        members.only_finding_at(1)
    };
    let advice = found([900, 900], 99).advice;
    assert!(advice.contains("--auto-compaction-mode") && !advice.contains("Delete"), "{advice}");
    assert!(found([900, 900], 5).advice.contains("Delete keys"));
    assert_eq!(found([900, 10], 5).commands, ["etcdctl defrag --cluster"]);
    assert_eq!(found([500, 200], 5).kind, "fragmentation");
}

#[test]
fn many_leases_without_a_known_holder_are_a_note() {
    let mut members = TestCluster::new(1);
    members.report(1).leases = 30_000;
    assert_eq!(members.only_finding_at(1).title, "The cluster has 30,000 leases");
}

#[test]
fn a_certificate_close_to_expiry_causes_a_warning() {
    let warns = |[days, left]: [i64; 2]| {
        let mut members = TestCluster::new(1);
        let expires = (NOW_MS / 1_000) as i64 + left * 86_400;
        let begins = expires - days * 86_400;
        members.report(1).certificates = vec![Certificate { expires, begins, ..<_>::default() }];
        !members.findings_at(1).is_empty()
    };
    assert_eq!([[7, 7], [7, 2], [90, 29], [3_650, 31]].map(warns), [false; 4]);
    assert_eq!([[7, 1], [7, -1], [3_650, 29]].map(warns), [true; 3]);
}

/// The findings for a single-member cluster whose caller `ada` has the state that `change` sets.
fn findings_with_caller(change: impl FnOnce(&mut CallerState)) -> Vec<Warning> {
    let who = CallerId { user: "ada".into(), address: "::1".into(), ..CallerId::default() };
    let mut state = CallerState { who, recent_ms: 30_000, ..CallerState::default() };
    change(&mut state);
    let mut members = TestCluster::new(1);
    members.report(1).callers = Callers {
        connections: state.connections + 4,
        connection_places: 874,
        callers: vec![state],
        ..Callers::default()
    };
    members.findings_at(1)
}

#[test]
fn a_leaking_caller_is_identified() {
    let busy = findings_with_caller(|it| {
        it.connections = 300;
        it.watchers = 3_000;
        it.leases = 3_000;
    });
    assert_eq!(busy, []);
    let full = &findings_with_caller(|it| it.connections = 870)[0];
    assert_eq!(
        full.title,
        "m1 has reached its limit of 874 connections, and user ada at ::1 holds 870"
    );
    assert_eq!(full.commands[1], "coracle ctl caller disconnect --name=ada --address=::1");
    let storm = |leases| {
        findings_with_caller(|it| {
            it.granted_leases = 6_000;
            it.leases = leases;
        })
    };
    assert_eq!(
        storm(6_000)[0].title,
        "User ada at ::1 grants 200 leases per second and holds 6,000"
    );
    assert_eq!([6_000, 9].map(|it| storm(it)[0].severity), [Severity::Warning, Severity::Note]);
}

#[test]
fn a_user_name_is_escaped_in_findings_and_omitted_from_commands() {
    let found = &findings_with_caller(|it| {
        it.who.user = "a\u{202e}\u{9b}\n$(id)".into();
        it.watchers = 30_000;
        it.crowded_watchers = 30_000;
    })[0];
    assert_eq!(found.title, r"User a\u202e\u009b\u000a$(id) at ::1 holds 30,000 watchers");
    assert_eq!(found.commands, ["coracle ctl caller list"]);
}

#[test]
fn a_leak_from_several_addresses_is_reported() {
    let state = |address: &str| CallerState {
        who: CallerId { user: "ada".into(), address: address.into(), ..CallerId::default() },
        watchers: 7_500,
        crowded_watchers: 7_500,
        ..CallerState::default()
    };
    let mut members = TestCluster::new(1);
    let callers = vec![state("::1"), state("::2")];
    members.report(1).callers = Callers { callers, ..Callers::default() };
    assert_eq!(members.only_finding_at(1).title, "User ada holds at least 15,000 watchers");
}

/// The findings about 12,000 watchers on 200 connections.
fn findings_with_many_watchers(crowded_watchers: u64, limit: Option<u64>) -> Vec<Warning> {
    findings_with_caller(|it| {
        it.connections = 200;
        it.watchers = 12_000;
        it.crowded_watchers = crowded_watchers;
        it.allowed.watchers = limit;
    })
}

#[test]
fn watchers_spread_over_connections_are_not_a_leak() {
    for crowded_watchers in [0, 1_500] {
        let [found] = findings_with_many_watchers(crowded_watchers, None).try_into().unwrap();
        assert_eq!(found.severity, Severity::Note);
        assert_eq!(found.commands, ["coracle ctl caller list"]);
    }
}

#[test]
fn a_leak_behind_a_load_balancer_is_reported_without_a_disconnect_command() {
    let [found] = findings_with_many_watchers(10_000, None).try_into().unwrap();
    assert_eq!(found.severity, Severity::Warning);
    assert!(found.advice.starts_with("10,000 of them are on connections with 1,000 or more"));
    assert_eq!(found.commands, ["coracle ctl caller list"]);
    assert!(findings_with_many_watchers(12_000, None)[0].commands[1].contains("caller disconnect"));
}

#[test]
fn usage_within_a_configured_limit_is_not_reported() {
    assert_eq!(findings_with_many_watchers(12_000, Some(50_000)), []);
    assert_eq!(findings_with_many_watchers(12_000, Some(11_000))[0].severity, Severity::Warning);
    let kinds = |allowed| {
        let who = CallerId { address: "::1".into(), ..CallerId::default() };
        let state = CallerState { who, allowed, recent_ms: 30_000, ..CallerState::default() };
        let busy =
            CallerState { connections: 10_000, leases: 10_000, granted_leases: 3_000, ..state };
        let mut members = TestCluster::new(1);
        members.report(1).callers = Callers { callers: vec![busy], ..Callers::default() };
        Vec::from_iter(members.findings_at(1).iter().map(|found| found.kind))
    };
    let many = Some(20_000);
    let all =
        AllowedLimits { connections: many, watchers: None, leases: many, leases_per_second: many };
    assert!(kinds(all).is_empty());
    assert_eq!(kinds(AllowedLimits { connections: None, ..all }), ["client-connections"]);
    assert_eq!(kinds(AllowedLimits { leases: None, ..all }), ["many-leases"]);
    assert_eq!(kinds(AllowedLimits { leases_per_second: None, ..all }), ["many-leases"]);
}

#[test]
fn an_unused_rule_is_reported_once_for_all_members() {
    let mut members = TestCluster::new(3);
    for id in 1..=3 {
        let file = LimitsFile { unused_rules: vec!["Rule 2 is hidden.".into()], ..<_>::default() };
        members.report(id).callers = Callers { limits: Some(file), ..Callers::default() };
    }
    let found = members.only_finding_at(1);
    assert_eq!(found.title, "A rule in the --limits-file of m1, m2 and m3 matches no caller");
    assert_eq!(found.advice, "Rule 2 is hidden.");
}

#[test]
fn a_limit_warns_only_if_it_rejects_calls() {
    assert_eq!(findings_with_caller(|it| it.delayed = 9)[0].severity, Severity::Note);
    assert_eq!(findings_with_caller(|it| it.refused = 9)[0].severity, Severity::Warning);
    let mut members = TestCluster::new(1);
    let limits = Some(LimitsFile { error: Some("line 3".into()), ..LimitsFile::default() });
    members.report(1).callers = Callers { limits, ..Callers::default() };
    assert!(members.only_finding_at(1).advice.ends_with("line 3"));
}
