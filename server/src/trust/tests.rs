//! The cases that the model lacks: wrong flags, tables that lag, and members that have data.

use std::time::Duration;

use coracle_core::api::coraclepb::{Hello, Newcomer};
use coracle_core::cluster::{bootstrap_members, cluster_id};

use super::*;

fn urls(name: &str) -> Vec<String> {
    vec![format!("http://{name}:1")]
}

/// Those of `c`, the last of three founders.
fn flags() -> Flags {
    let listed = ["a", "b", "c"].map(|name| (name.to_owned(), urls(name).remove(0)));
    let founders = bootstrap_members(&listed, "");
    Flags {
        name: "c".to_owned(),
        peer_urls: urls("c"),
        cluster_id: cluster_id(&founders),
        founder_id: Some(founders[2].id),
        founders,
        may_found: true,
        may_begin_empty: true,
        ..Flags::default()
    }
}

fn newcomer(name: &str) -> Newcomer {
    Newcomer { name: name.to_owned(), founders: flags().cluster_id, ..Newcomer::default() }
}

fn table(cluster_id: u64, members: &[Member]) -> Table {
    let own = members.iter().find(|member| member.peer_ur_ls == urls("c")).cloned();
    Table {
        response: MembersResponse { cluster_id, members: members.into(), ..<_>::default() },
        own,
    }
}

fn minority(table: Table, has_no_leader: bool) -> ClientAnswer {
    ClientAnswer::Minority { table: Some(table), cause: String::new(), has_no_leader }
}

/// The step of `c` after the answers of `a` and `b`.
fn step(answers: [PeerAnswer; 2], callers: Vec<Hello>) -> Step {
    let mut learned = Learned { callers, listened: Duration::from_secs(60), ..Learned::default() };
    learned.peers.extend([urls("a"), urls("b")].into_iter().zip(answers));
    learned.peers.insert(urls("c"), PeerAnswer::Itself(newcomer("c")));
    learned.evidence = Evidence::after(&flags(), &learned);
    decide(&flags(), &learned)
}

#[test]
fn a_founder_follows_only_if_all_answer_and_none_knows_an_earlier_life() {
    let (all, id) = (flags().founders, flags().cluster_id);
    let empty = |name| PeerAnswer::Empty(newcomer(name));
    let running = |cluster_id, members| PeerAnswer::Running(table(cluster_id, members));
    let silent = || PeerAnswer::Silent("refused".to_owned());
    let has_run = [Member { client_ur_ls: vec!["http://c:2".into()], ..all[2].clone() }];
    let restoring = PeerAnswer::Empty(Newcomer { starts_from_backup: true, ..newcomer("b") });
    let importing = PeerAnswer::Empty(Newcomer { starts_from_snapshot: true, ..newcomer("b") });
    let other_list = PeerAnswer::Empty(Newcomer { founders: 8, ..newcomer("b") });
    for (case, answers, expected) in [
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
        let outcome = match step(answers, Vec::new()) {
            Step::Follow(None) => "forms".to_owned(),
            Step::Follow(Some(_)) => "is listed".to_owned(),
            Step::Wait(Some(reason)) => reason.to_string(),
            other => format!("{other:?}"),
        };
        assert!(outcome.contains(expected), "{case}: {outcome}");
    }
}

#[test]
fn only_an_unnamed_record_is_taken_without_a_majority_and_only_after_a_call() {
    let first = flags().founders.remove(0);
    let added = Member { id: 7, peer_ur_ls: urls("c"), ..Member::default() };
    let named = Member { name: "c".to_owned(), client_ur_ls: urls("client"), ..added.clone() };
    let with = |own: &Member| table(9, &[first.clone(), own.clone()]);
    let mut refusing = with(&added);
    refusing.response.refuses_clients = true;
    let mut removed = table(9, std::slice::from_ref(&first));
    removed.response.removed.push(added.id);
    let call = Hello { cluster_id: 9, from: first.id, to: added.id, ..Hello::default() };
    for (case, tables, is_called, is_taken) in [
        ("it was added", [with(&added), with(&added)], true, true),
        ("another process may have the URL", [with(&added), with(&added)], false, false),
        ("it has run", [with(&named), with(&named)], true, false),
        ("one table lags", [with(&added), with(&named)], true, false),
        ("it was removed again", [with(&added), removed], true, false),
        ("the members refuse clients", [refusing.clone(), refusing], true, false),
    ] {
        let callers = Vec::from_iter(is_called.then(|| call.clone()));
        let step = step(tables.map(PeerAnswer::Running), callers);
        assert_eq!(matches!(step, Step::Return(_)), is_taken, "{case}: {step:?}");
    }
}

#[test]
fn without_join_a_member_forms_a_cluster_only_when_its_witness_has_lost_the_data() {
    let (all, id) = (flags().founders, flags().cluster_id);
    let has_run = [all[0].clone(), Member { client_ur_ls: urls("client"), ..all[2].clone() }];
    for (case, answer, may_form) in [
        ("it is stopped", PeerAnswer::Silent("refused".to_owned()), false),
        ("it still has the data", PeerAnswer::Running(table(id, &has_run)), false),
        ("another machine has its URL", PeerAnswer::Empty(newcomer("x")), false),
        ("it is empty", PeerAnswer::Empty(newcomer("a")), true),
        ("it has begun anew", PeerAnswer::Running(table(id, &all)), true),
    ] {
        let mut learned = Learned::default();
        let own = MemberIdentity { cluster_id: id, member_id: all[2].id };
        learned.evidence.add(Witness::listed(own, &all[0]));
        learned.peers.insert(urls("a"), answer);
        assert_eq!(decide_without_join(&flags(), &learned) == Step::Begin, may_form, "{case}");
    }
}

#[test]
fn a_cluster_adds_a_member_beside_a_refusing_one_but_not_beside_a_refused_login() {
    let flags = Flags { join_urls: vec!["a".into(), "b".into()], max_learners: 1, ..flags() };
    let serving = table(flags.cluster_id, &flags.founders[..1]);
    let mut refusing = table(flags.cluster_id, &flags.founders);
    refusing.response.refuses_clients = true;
    let minority = minority(refusing.clone(), false);
    for (answer, joins) in [(minority, true), (ClientAnswer::Refused(String::new()), false)] {
        let mut learned = Learned::default();
        learned
            .clients
            .insert("a".into(), ClientAnswer::Majority { table: serving.clone(), member_id: 1 });
        learned.clients.insert("b".into(), answer);
        learned.peers.insert(urls("a"), PeerAnswer::Running(serving.clone()));
        learned.peers.insert(urls("b"), PeerAnswer::Running(refusing.clone()));
        learned.peers.insert(urls("c"), PeerAnswer::Itself(newcomer("c")));
        learned.evidence = Evidence::after(&flags, &learned);
        let step = decide(&flags, &learned);
        assert_eq!(step == Step::Join("a".into()), joins, "{step:?}");
    }
}

#[test]
fn equal_ids_do_not_show_that_join_leads_to_the_own_cluster() {
    let member = |id, name: &str| Member { id, name: name.to_owned(), ..Member::default() };
    let members = [member(1, "a"), member(2, "b")];
    let answer = |cluster_id, record: Member, applied| Introduction {
        ids: MemberIdentity { cluster_id, member_id: record.id },
        members: Some(vec![record]),
        applied: applied..=applied,
    };
    let own = Introduction {
        members: Some(members.into()),
        applied: 10..=12,
        ..answer(7, member(1, "a"), 0)
    };
    for (case, other, is_elsewhere) in [
        ("another member", answer(7, member(2, "b"), 3), false),
        ("this very process", answer(7, member(1, "a"), 11), false),
        ("another cluster", answer(8, member(2, "b"), 11), true),
        ("the original of this clone", answer(7, member(1, "original"), 11), true),
        ("a clone with the same name", answer(7, member(1, "a"), 20), true),
        ("a member that the original has added", answer(7, member(3, "c"), 11), true),
    ] {
        assert_eq!(leads_elsewhere(&own, &other), Some(is_elsewhere), "{case}");
    }
    let without_majority = Introduction { members: None, ..own };
    assert_eq!(leads_elsewhere(&without_majority, &answer(7, member(3, "c"), 11)), None);
}

/// The founders, after all have run.
fn started() -> Vec<Member> {
    let start = |it: Member| Member { client_ur_ls: vec![format!("http://{}:2", it.name)], ..it };
    flags().founders.into_iter().map(start).collect()
}

#[test]
fn only_evidence_of_a_lost_majority_leads_to_the_advice_to_force() {
    let own = table(flags().cluster_id, &started());
    let (running, empty) = (PeerAnswer::Running(own.clone()), PeerAnswer::Empty(newcomer("b")));
    let restored = PeerAnswer::Running(table(9, &started()));
    let silent = PeerAnswer::Silent("timeout".to_owned());
    let hangs = Some(ClientAnswer::Unclear("timeout".to_owned()));
    let leaderless = Some(minority(own.clone(), true));
    for (case, second, first_client, forces) in [
        ("the second is empty too", &empty, &hangs, true),
        ("the first says that it has no leader", &silent, &leaderless, true),
        ("only this member may be isolated", &silent, &hangs, false),
        ("the first rejects calls for another reason", &silent, &Some(minority(own, false)), false),
        ("the second has been restored", &restored, &leaderless, false),
        ("an election is under way", &running, &leaderless, false),
        ("an answer is outstanding", &empty, &None, false),
    ] {
        let flags = Flags { join_urls: vec!["http://a:2".into()], ..flags() };
        let mut learned = Learned::default();
        learned.peers.insert(urls("a"), running.clone());
        learned.peers.insert(urls("b"), second.clone());
        learned.peers.insert(urls("c"), PeerAnswer::Itself(newcomer("c")));
        learned.clients.extend(first_client.clone().map(|it| ("http://a:2".to_owned(), it)));
        learned.clients.insert("http://b:2".into(), ClientAnswer::Absent(String::new()));
        learned.evidence = Evidence::after(&flags, &learned);
        let Step::Wait(reason) = decide(&flags, &learned) else { panic!("{case}") };
        let text = reason.map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(
            text.contains("restart a once with --force-new-cluster"),
            forces,
            "{case}: {text}"
        );
    }
}

#[test]
fn an_initial_member_joins_no_cluster_without_another_one() {
    let stranger = Member { id: 7, name: "x".into(), peer_ur_ls: urls("x"), ..Member::default() };
    let production = table(9, &[stranger]);
    let alone = Flags { founders: flags().founders.split_off(2), ..flags() };
    for (case, flags, joins) in [
        ("all initial members are empty", flags(), false),
        ("it is no initial member", Flags { may_found: false, ..flags() }, true),
        ("it lists only itself", alone.clone(), false),
        ("it has begun that cluster alone", Flags { cluster_id: 9, ..alone }, true),
    ] {
        let flags = Flags { join_urls: vec!["x".into()], max_learners: 1, ..flags };
        let mut learned = Learned::default();
        learned
            .clients
            .insert("x".into(), ClientAnswer::Majority { table: production.clone(), member_id: 7 });
        learned.peers.insert(urls("x"), PeerAnswer::Running(production.clone()));
        learned.peers.extend(["a", "b"].map(|it| (urls(it), PeerAnswer::Empty(newcomer(it)))));
        learned.peers.insert(urls("c"), PeerAnswer::Itself(newcomer("c")));
        let expected = match joins {
            true => Step::Join("x".into()),
            false => Step::Wait(Some(Reason::Unrelated("cluster 9 at x".into()))),
        };
        assert_eq!(decide(&flags, &learned), expected, "{case}");
    }
}

#[test]
fn a_dry_run_names_the_flag_that_would_keep_the_member_out() {
    let own = table(flags().cluster_id, &started());
    let majority = ClientAnswer::Majority { table: own.clone(), member_id: started()[0].id };
    let joining = Flags { join_urls: vec!["http://old:2".into()], may_found: false, ..flags() };
    let lone = Flags { founders: Vec::new(), ..joining.clone() };
    for (flags, answer_of_others, expected) in [
        (joining.clone(), majority.clone(), None),
        (lone, majority.clone(), Some("at the --join URLs (gone)")),
        (Flags { name: "renamed".into(), ..joining.clone() }, majority, Some("its --name")),
        (joining, ClientAnswer::Refused("denied".into()), Some("denied; joining needs a user")),
    ] {
        let mut run = DryRun::new(&flags, started()[2].id, own.response.clone(), own.own.clone());
        while let Some(url) = run.next_url() {
            let gone = (url == "http://old:2").then(|| ClientAnswer::Absent("gone".into()));
            run.note(url, gone.unwrap_or_else(|| answer_of_others.clone()));
        }
        let failure = run.join_failure();
        assert_eq!(failure.is_some(), expected.is_some(), "{failure:?}");
        assert!(failure.iter().zip(expected).all(|(it, part)| it.contains(part)), "{failure:?}");
    }
    let shrunk = table(flags().cluster_id, &started()[1..]);
    let failure = DryRun::new(&flags(), 0, shrunk.response, shrunk.own).bootstrap_failure();
    assert!(failure.is_some_and(|it| it.contains("wait for a (http://a:1)")));
}
