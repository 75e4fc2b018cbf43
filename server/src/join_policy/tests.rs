//! The cases that the model does not cover: wrong flags, stale member tables, and members that have
//! data.

use std::time::Duration;

use coracle_core::api::coraclepb::{Hello, JoinerStatus};
use coracle_core::cluster::{bootstrap_members, cluster_id};

use super::*;

fn urls(name: &str) -> Vec<String> {
    vec![format!("http://{name}:1")]
}

/// The flags of `c`, the last of three initial members.
fn flags() -> JoinFlags {
    let listed = ["a", "b", "c"].map(|name| (name.to_owned(), urls(name).remove(0)));
    let initial_members = bootstrap_members(&listed, "");
    JoinFlags {
        name: "c".to_owned(),
        peer_urls: urls("c"),
        cluster_id: cluster_id(&initial_members),
        initial_member_id: Some(initial_members[2].id),
        initial_members,
        may_bootstrap: true,
        may_bootstrap_empty: true,
        ..JoinFlags::default()
    }
}

fn joiner_status(name: &str) -> JoinerStatus {
    JoinerStatus { name: name.to_owned(), founders: flags().cluster_id, ..JoinerStatus::default() }
}

fn table(cluster_id: u64, members: &[Member]) -> MemberTableView {
    let own_record = members.iter().find(|member| member.peer_ur_ls == urls("c")).cloned();
    MemberTableView {
        response: MembersResponse { cluster_id, members: members.into(), ..<_>::default() },
        own_record,
    }
}

fn no_quorum_result(table: MemberTableView, has_no_leader: bool) -> ClientProbeResult {
    ClientProbeResult::NoQuorum { table: Some(table), cause: String::new(), has_no_leader }
}

/// The step that `c` takes after probing `a` and `b` with these results.
fn decide_step(replies: [PeerProbeResult; 2], incoming_peers: Vec<Hello>) -> JoinStep {
    let mut results = ProbeResults {
        incoming_peers,
        listened_for: Duration::from_secs(60),
        ..ProbeResults::default()
    };
    results.peers.extend([urls("a"), urls("b")].into_iter().zip(replies));
    results.peers.insert(urls("c"), PeerProbeResult::Itself(joiner_status("c")));
    results.evidence = MembershipEvidence::updated(&flags(), &results);
    decide(&flags(), &results)
}

#[test]
fn joining_bootstrap_requires_all_peers_and_no_earlier_start() {
    let (all, id) = (flags().initial_members, flags().cluster_id);
    let empty = |name| PeerProbeResult::Empty(joiner_status(name));
    let running = |cluster_id, members| PeerProbeResult::Running(table(cluster_id, members));
    let silent = || PeerProbeResult::Unreachable("refused".to_owned());
    let has_run = [Member { client_ur_ls: vec!["http://c:2".into()], ..all[2].clone() }];
    let restoring =
        PeerProbeResult::Empty(JoinerStatus { starts_from_backup: true, ..joiner_status("b") });
    let importing =
        PeerProbeResult::Empty(JoinerStatus { starts_from_snapshot: true, ..joiner_status("b") });
    let other_list = PeerProbeResult::Empty(JoinerStatus { founders: 8, ..joiner_status("b") });
    for (case, replies, expected) in [
        ("all are empty", [empty("a"), empty("b")], "bootstraps the cluster"),
        ("one is silent", [empty("a"), silent()], "has not confirmed"),
        ("two URLs lead to one process", [empty("a"), empty("a")], "has --name=a"),
        ("only one would restore", [empty("a"), restoring], "in --start-from-backup"),
        ("only one would import", [empty("a"), importing], "in --start-from-snapshot"),
        ("the lists differ", [empty("a"), other_list], "a different --initial-cluster"),
        ("the first has begun", [running(id, &all), empty("b")], "forms"),
        ("the first may be outdated", [running(id, &all), silent()], "has not confirmed"),
        ("the first is outdated", [running(id, &all), running(id, &has_run)], "has data"),
        ("this member was removed", [running(id, &all), running(id, &all[..2])], "has data"),
        ("a follower has restarted", [running(9, &all), running(9, &[])], "is listed"),
        ("only that follower is left", [empty("a"), running(9, &[])], "has data"),
        ("there are two clusters", [running(9, &all), running(id, &all)], "different clusters"),
    ] {
        let outcome = match decide_step(replies, Vec::new()) {
            JoinStep::JoinBootstrapped(None) => "forms".to_owned(),
            JoinStep::JoinBootstrapped(Some(_)) => "is listed".to_owned(),
            JoinStep::Wait(Some(reason)) => reason.to_string(),
            other => format!("{other:?}"),
        };
        assert!(outcome.contains(expected), "{case}: {outcome}");
    }
}

#[test]
fn an_empty_cluster_needs_unused_destinations_and_all_members_unless_it_is_forced() {
    use DestinationProbeResult::{Unreadable, Unused, Used};
    let all = flags().initial_members;
    let first = JoinFlags {
        name: "a".to_owned(),
        peer_urls: urls("a"),
        initial_member_id: Some(all[0].id),
        backup_to: "/backups".to_owned(),
        ..flags()
    };
    let empty = PeerProbeResult::Empty(joiner_status("b"));
    let doubting =
        PeerProbeResult::Empty(JoinerStatus { may_have_backup: true, ..joiner_status("b") });
    let silent = PeerProbeResult::Unreachable("refused".to_owned());
    let has_data = PeerProbeResult::Running(table(flags().cluster_id, &all[1..2]));
    for (destination, peer, expected, is_overridden) in [
        (Some(Unused), &empty, "BootstrapEmpty", true),
        (None, &empty, "Wait(None)", true),
        (Some(Used), &empty, "DestinationUsed", true),
        (Some(Unreadable("denied".to_owned())), &empty, "DestinationUnreadable", true),
        (Some(Unused), &doubting, "PeerMayHaveBackup", true),
        (Some(Unused), &silent, "NotConfirmedEmpty", true),
        (Some(Unused), &has_data, "PeerHasData", false),
    ] {
        let mut results = ProbeResults { destination, ..ProbeResults::default() };
        results.peers.insert(urls("a"), PeerProbeResult::Itself(joiner_status("a")));
        results.peers.insert(urls("b"), peer.clone());
        results.peers.insert(urls("c"), PeerProbeResult::Empty(joiner_status("c")));
        let step = format!("{:?}", decide(&first, &results));
        assert!(step.contains(expected), "{expected}: {step}");
        let forced = decide(&JoinFlags { force_bootstrap: true, ..first.clone() }, &results);
        assert_eq!(forced == JoinStep::BootstrapEmpty, is_overridden, "{expected}: {forced:?}");
    }
}

#[test]
fn rejoin_without_quorum_requires_unstarted_record_and_peer_contact() {
    let first = flags().initial_members.remove(0);
    let added = Member { id: 7, peer_ur_ls: urls("c"), ..Member::default() };
    let named = Member { name: "c".to_owned(), client_ur_ls: urls("client"), ..added.clone() };
    let with = |own: &Member| table(9, &[first.clone(), own.clone()]);
    let mut rejecting = with(&added);
    rejecting.response.refuses_clients = true;
    let mut removed = table(9, std::slice::from_ref(&first));
    removed.response.removed.push(added.id);
    let call = Hello { cluster_id: 9, from: first.id, to: added.id, ..Hello::default() };
    for (case, tables, is_called, is_taken) in [
        ("it was added", [with(&added), with(&added)], true, true),
        ("another process may have the URL", [with(&added), with(&added)], false, false),
        ("it has run", [with(&named), with(&named)], true, false),
        ("one table lags", [with(&added), with(&named)], true, false),
        ("it was removed again", [with(&added), removed], true, false),
        ("the members refuse clients", [rejecting.clone(), rejecting], true, false),
    ] {
        let callers = Vec::from_iter(is_called.then(|| call.clone()));
        let step = decide_step(tables.map(PeerProbeResult::Running), callers);
        assert_eq!(matches!(step, JoinStep::Rejoin(_)), is_taken, "{case}: {step:?}");
    }
}

#[test]
fn bootstrap_without_join_flag_requires_former_peer_to_be_empty() {
    let (all, id) = (flags().initial_members, flags().cluster_id);
    let has_run = [all[0].clone(), Member { client_ur_ls: urls("client"), ..all[2].clone() }];
    for (case, reply, may_form) in [
        ("it is stopped", PeerProbeResult::Unreachable("refused".to_owned()), false),
        ("it still has the data", PeerProbeResult::Running(table(id, &has_run)), false),
        ("another machine has its URL", PeerProbeResult::Empty(joiner_status("x")), false),
        ("it is empty", PeerProbeResult::Empty(joiner_status("a")), true),
        ("it has begun anew", PeerProbeResult::Running(table(id, &all)), true),
    ] {
        let mut results = ProbeResults::default();
        let own = MemberIdentity { cluster_id: id, member_id: all[2].id };
        results.evidence.add(FormerPeer::from_member(own, &all[0]));
        results.peers.insert(urls("a"), reply);
        assert_eq!(
            decide_without_join(&flags(), &results) == JoinStep::BootstrapEmpty,
            may_form,
            "{case}"
        );
    }
}

#[test]
fn join_is_blocked_by_auth_failure_but_not_by_rejecting_member() {
    let flags = JoinFlags { join_urls: vec!["a".into(), "b".into()], max_learners: 1, ..flags() };
    let serving = table(flags.cluster_id, &flags.initial_members[..1]);
    let mut rejecting = table(flags.cluster_id, &flags.initial_members);
    rejecting.response.refuses_clients = true;
    let minority = no_quorum_result(rejecting.clone(), false);
    for (reply, joins) in
        [(minority, true), (ClientProbeResult::AuthRejected(String::new()), false)]
    {
        let mut results = ProbeResults::default();
        results
            .clients
            .insert("a".into(), ClientProbeResult::Quorum { table: serving.clone(), member_id: 1 });
        results.clients.insert("b".into(), reply);
        results.peers.insert(urls("a"), PeerProbeResult::Running(serving.clone()));
        results.peers.insert(urls("b"), PeerProbeResult::Running(rejecting.clone()));
        results.peers.insert(urls("c"), PeerProbeResult::Itself(joiner_status("c")));
        results.evidence = MembershipEvidence::updated(&flags, &results);
        let step = decide(&flags, &results);
        assert_eq!(step == JoinStep::Join("a".into()), joins, "{step:?}");
    }
}

#[test]
fn foreign_member_is_detected_despite_equal_cluster_id() {
    let member = |id, name: &str| Member { id, name: name.to_owned(), ..Member::default() };
    let members = [member(1, "a"), member(2, "b")];
    let reply = |cluster_id, record: Member, applied| MemberSelfReport {
        ids: MemberIdentity { cluster_id, member_id: record.id },
        members: Some(vec![record]),
        applied: applied..=applied,
    };
    let own = MemberSelfReport {
        members: Some(members.into()),
        applied: 10..=12,
        ..reply(7, member(1, "a"), 0)
    };
    for (case, other, is_elsewhere) in [
        ("another member", reply(7, member(2, "b"), 3), false),
        ("this very process", reply(7, member(1, "a"), 11), false),
        ("another cluster", reply(8, member(2, "b"), 11), true),
        ("the original of this clone", reply(7, member(1, "original"), 11), true),
        ("a clone with the same name", reply(7, member(1, "a"), 20), true),
        ("a member that the original has added", reply(7, member(3, "c"), 11), true),
    ] {
        assert_eq!(is_foreign_member(&own, &other), Some(is_elsewhere), "{case}");
    }
    let without_majority = MemberSelfReport { members: None, ..own };
    assert_eq!(is_foreign_member(&without_majority, &reply(7, member(3, "c"), 11)), None);
}

/// The initial members, after all of them have started once.
fn started_members() -> Vec<Member> {
    let start = |it: Member| Member { client_ur_ls: vec![format!("http://{}:2", it.name)], ..it };
    flags().initial_members.into_iter().map(start).collect()
}

#[test]
fn only_evidence_of_quorum_loss_suggests_force_new_cluster() {
    let own = table(flags().cluster_id, &started_members());
    let (running, empty) =
        (PeerProbeResult::Running(own.clone()), PeerProbeResult::Empty(joiner_status("b")));
    let restored = PeerProbeResult::Running(table(9, &started_members()));
    let silent = PeerProbeResult::Unreachable("timeout".to_owned());
    let hangs = Some(ClientProbeResult::Inconclusive("timeout".to_owned()));
    let leaderless = Some(no_quorum_result(own.clone(), true));
    for (case, second, first_client, forces) in [
        ("the second is empty too", &empty, &hangs, true),
        ("the first says that it has no leader", &silent, &leaderless, true),
        ("only this member may be isolated", &silent, &hangs, false),
        (
            "the first rejects calls for another reason",
            &silent,
            &Some(no_quorum_result(own, false)),
            false,
        ),
        ("the second has been restored", &restored, &leaderless, false),
        ("an election is under way", &running, &leaderless, false),
        ("an answer is outstanding", &empty, &None, false),
    ] {
        let flags = JoinFlags { join_urls: vec!["http://a:2".into()], ..flags() };
        let mut results = ProbeResults::default();
        results.peers.insert(urls("a"), running.clone());
        results.peers.insert(urls("b"), second.clone());
        results.peers.insert(urls("c"), PeerProbeResult::Itself(joiner_status("c")));
        results.clients.extend(first_client.clone().map(|it| ("http://a:2".to_owned(), it)));
        results.clients.insert("http://b:2".into(), ClientProbeResult::NoListener(String::new()));
        results.evidence = MembershipEvidence::updated(&flags, &results);
        let JoinStep::Wait(reason) = decide(&flags, &results) else { panic!("{case}") };
        let text = reason.map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(
            text.contains("restart a once with --force-new-cluster"),
            forces,
            "{case}: {text}"
        );
    }
}

#[test]
fn an_initial_member_does_not_join_an_unrelated_cluster() {
    let unknown_peer =
        Member { id: 7, name: "x".into(), peer_ur_ls: urls("x"), ..Member::default() };
    let production = table(9, &[unknown_peer]);
    let alone = JoinFlags { initial_members: flags().initial_members.split_off(2), ..flags() };
    for (case, flags, joins) in [
        ("all initial members are empty", flags(), false),
        ("it is no initial member", JoinFlags { may_bootstrap: false, ..flags() }, true),
        ("it lists only itself", alone.clone(), false),
        ("it has begun that cluster alone", JoinFlags { cluster_id: 9, ..alone }, true),
    ] {
        let flags = JoinFlags { join_urls: vec!["x".into()], max_learners: 1, ..flags };
        let mut results = ProbeResults::default();
        results.clients.insert(
            "x".into(),
            ClientProbeResult::Quorum { table: production.clone(), member_id: 7 },
        );
        results.peers.insert(urls("x"), PeerProbeResult::Running(production.clone()));
        results
            .peers
            .extend(["a", "b"].map(|it| (urls(it), PeerProbeResult::Empty(joiner_status(it)))));
        results.peers.insert(urls("c"), PeerProbeResult::Itself(joiner_status("c")));
        let expected = match joins {
            true => JoinStep::Join("x".into()),
            false => JoinStep::Wait(Some(BlockedReason::UnrelatedCluster("cluster 9 at x".into()))),
        };
        assert_eq!(decide(&flags, &results), expected, "{case}");
    }
}

#[test]
fn a_dry_run_names_the_flag_that_would_prevent_rejoining() {
    let own = table(flags().cluster_id, &started_members());
    let majority =
        ClientProbeResult::Quorum { table: own.clone(), member_id: started_members()[0].id };
    let joining =
        JoinFlags { join_urls: vec!["http://old:2".into()], may_bootstrap: false, ..flags() };
    let lone = JoinFlags { initial_members: Vec::new(), ..joining.clone() };
    for (flags, reply_of_others, expected) in [
        (joining.clone(), majority.clone(), None),
        (lone, majority.clone(), Some("at the --join URLs (gone)")),
        (JoinFlags { name: "renamed".into(), ..joining.clone() }, majority, Some("its --name")),
        (
            joining,
            ClientProbeResult::AuthRejected("denied".into()),
            Some("denied; joining needs a user"),
        ),
    ] {
        let mut run = DryRun::new(
            &flags,
            started_members()[2].id,
            own.response.clone(),
            own.own_record.clone(),
        );
        while let Some(url) = run.next_url() {
            let gone =
                (url == "http://old:2").then(|| ClientProbeResult::NoListener("gone".into()));
            run.record(url, gone.unwrap_or_else(|| reply_of_others.clone()));
        }
        let failure = run.join_failure();
        assert_eq!(failure.is_some(), expected.is_some(), "{failure:?}");
        assert!(failure.iter().zip(expected).all(|(it, part)| it.contains(part)), "{failure:?}");
    }
    let shrunk = table(flags().cluster_id, &started_members()[1..]);
    let failure = DryRun::new(&flags(), 0, shrunk.response, shrunk.own_record).bootstrap_failure();
    assert!(failure.is_some_and(|it| it.contains("wait for a (http://a:1)")));
}
