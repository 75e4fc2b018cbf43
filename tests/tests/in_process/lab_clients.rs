//! Tests the laboratory's simulated clients, and their leases, locks and watches, under faults.

use coracle_lab::protocol::{Action, ClientStatus, ClientView, Condition, LabResponse, Request};
use coracle_tests::laboratory::{Laboratory, settings};
use serde_json::{Value, json};

fn add_client(lab: &mut Laboratory, client: Value) {
    let client = serde_json::from_value(client).expect("a client");
    lab.act(Action::AddClient(client));
}

fn client(lab: &mut Laboratory, id: u8) -> ClientView {
    lab.state().clients.into_iter().find(|client| client.id == id).expect("the client is there")
}

fn wait_for_status(lab: &mut Laboratory, id: u8, status: ClientStatus) {
    lab.run_until(40_000, &format!("client {id} is {status:?}"), |lab| {
        lab.clients.iter().any(|client| client.id == id && client.status == status)
    });
}

/// The value of a key, or an empty string if the key does not exist.
fn value(lab: &mut Laboratory, key: &str) -> String {
    let found = lab.exec(&format!("get {key} --print-value-only"), None);
    found.stdout.trim_end().to_owned()
}

#[test]
fn a_crashed_service_is_deregistered_when_its_lease_expires() {
    let mut lab = Laboratory::new(settings(3, 1));
    lab.leader();
    add_client(&mut lab, json!({"does": {"register": {"key": "/web/1", "value": "up", "ttl": 5}}}));
    wait_for_status(&mut lab, 11, ClientStatus::Registered);
    lab.run(20_000);
    assert_eq!(value(&mut lab, "/web/1"), "up", "it is kept alive");
    lab.act(Action::Crash(11));
    assert_eq!(client(&mut lab, 11).condition, Condition::Down);
    assert_eq!(value(&mut lab, "/web/1"), "up", "its lease has not expired yet");
    lab.run(7_000);
    assert_eq!(value(&mut lab, "/web/1"), "");
    lab.act(Action::Restart(11));
    wait_for_status(&mut lab, 11, ClientStatus::Registered);
    assert_eq!(value(&mut lab, "/web/1"), "up");
}

#[test]
fn a_watcher_misses_no_events_when_it_fails_over() {
    for fault in [Action::Crash(2), Action::Cut(2, 11)] {
        let mut lab = Laboratory::new(settings(3, 2));
        lab.leader();
        add_client(&mut lab, json!({"node": 2, "does": {"watch": {"prefix": "/a"}}}));
        wait_for_status(&mut lab, 11, ClientStatus::Watching);
        for number in 1..=9 {
            if number == 4 {
                lab.act(fault.clone());
            }
            let put = lab.exec(&format!("put /a {number}"), None);
            assert_eq!(put.stdout, "OK\n", "{put:?}");
            lab.run(700);
        }
        lab.run(5_000);
        let lines = client(&mut lab, 11).lines;
        let puts: Vec<_> = lines.iter().filter(|line| line.contains("put")).cloned().collect();
        let expected: Vec<_> = (1..=9).map(|n| format!("{}: put /a {n}", n + 1)).collect();
        assert_eq!(puts, expected, "{fault:?}: {lines:#?}");
        assert!(lines.iter().any(|line| line.contains("on another node")), "{lines:#?}");
    }
}

/// Two clients compete for a lock, and the holder is paused until its lease has expired. Also
/// returns the name of the client that made each write.
fn pause_lock_holder(fenced: bool) -> (Laboratory, Vec<String>) {
    let mut lab = Laboratory::new(settings(3, 3));
    lab.leader();
    for name in ["A", "B"] {
        let lock = json!({"name": "file", "ttl": 5, "writes": "/file", "fenced": fenced});
        add_client(&mut lab, json!({"name": name, "does": {"lock": lock}}));
        lab.run(1_000);
    }
    wait_for_status(&mut lab, 11, ClientStatus::Holding);
    assert_eq!(client(&mut lab, 12).status, ClientStatus::Waiting);
    lab.act(Action::Pause(11));
    wait_for_status(&mut lab, 12, ClientStatus::Holding);
    assert_eq!(
        client(&mut lab, 11).status,
        ClientStatus::Holding,
        "it does not know that it lost the lock"
    );
    lab.run(2_000);
    lab.act(Action::Resume(11));
    lab.run(3_000);
    let history = lab.start("watch /file --rev=2", None, false);
    lab.run(500);
    let output = lab.output(history).stdout;
    let values = output.lines().filter(|line| line.starts_with(['A', 'B']));
    let writers = values.map(|value| value[..1].to_owned()).collect();
    (lab, writers)
}

#[test]
fn a_lock_alone_does_not_prevent_a_late_write() {
    let (mut lab, writers) = pause_lock_holder(false);
    let first = writers.iter().position(|writer| writer == "B").expect("B wrote");
    assert!(writers[first..].contains(&"A".to_owned()), "{writers:?}");
    assert_ne!(client(&mut lab, 11).status, ClientStatus::Holding, "it has noticed by now");
}

#[test]
fn a_fencing_token_prevents_a_late_write() {
    let (mut lab, writers) = pause_lock_holder(true);
    let first = writers.iter().position(|writer| writer == "B").expect("B wrote");
    assert!(!writers[first..].contains(&"A".to_owned()), "{writers:?}");
    let lines = client(&mut lab, 11).lines;
    assert!(lines.iter().any(|line| line.contains("its token is stale")), "{lines:#?}");
}

#[test]
fn another_client_wins_the_election_when_its_leader_is_isolated() {
    let mut lab = Laboratory::new(settings(3, 4));
    lab.leader();
    for name in ["A", "B"] {
        let elect = json!({"name": "boss", "value": name, "ttl": 5});
        add_client(&mut lab, json!({"name": name, "does": {"elect": elect}}));
        lab.run(1_000);
    }
    wait_for_status(&mut lab, 11, ClientStatus::Leading);
    lab.act(Action::Isolate(11));
    wait_for_status(&mut lab, 12, ClientStatus::Leading);
    let leader = lab.start("elect -l boss", None, false);
    lab.run(500);
    assert!(lab.output(leader).stdout.ends_with("\nB\n"), "{:?}", lab.output(leader));
    lab.act(Action::Heal(true));
    wait_for_status(&mut lab, 11, ClientStatus::Waiting);
}

#[test]
fn a_controller_restores_the_desired_state() {
    let mut lab = Laboratory::new(settings(3, 5));
    lab.leader();
    add_client(&mut lab, json!({"does": {"copies": {"of": "/want", "into": "/pod/"}}}));
    wait_for_status(&mut lab, 11, ClientStatus::Copying);
    let pods = |lab: &mut Laboratory| {
        lab.run(1_000);
        lab.exec("get /pod/ --prefix --keys-only", None).stdout.split_whitespace().count()
    };
    lab.exec("put /want 3", None);
    assert_eq!(pods(&mut lab), 3);
    lab.exec("del /pod/2", None);
    assert_eq!(pods(&mut lab), 3, "it is recreated");
    lab.exec("put /want 1", None);
    assert_eq!(pods(&mut lab), 1);
    lab.exec("put /want 'replicas=4 image=v2'", None);
    assert_eq!(pods(&mut lab), 4);
    lab.exec("put /want many", None);
    assert_eq!(pods(&mut lab), 4, "a value without a number changes nothing");
    assert!(client(&mut lab, 11).lines.last().unwrap().contains("not a replica count"));
}

#[test]
fn clients_are_added_and_removed_and_invalid_ones_rejected() {
    let mut lab = Laboratory::new(settings(1, 6));
    let watch = json!({"does": {"watch": {}}});
    for _ in 0..5 {
        add_client(&mut lab, watch.clone());
    }
    let sixth = Action::AddClient(serde_json::from_value(watch).expect("a client"));
    let error = lab.try_act(sixth).unwrap_err();
    assert_eq!(error, "the laboratory already has the maximum of 5 clients");
    lab.act(Action::RemoveClient(12));
    let left: Vec<u8> = lab.state().clients.iter().map(|client| client.id).collect();
    assert_eq!(left, [11, 13, 14, 15]);
    for (action, message) in [
        (Action::Crash(12), "there is no client 12"),
        (Action::Resume(11), "client 11 is up, not paused"),
        (Action::LoseDisk(11), "there is no node 11"),
        (Action::Cut(1, 12), "there is no node 12"),
    ] {
        assert_eq!(lab.try_act(action).unwrap_err(), message);
    }
    let unknown = serde_json::from_value::<Action>(json!({"add_client": {"does": {"dance": {}}}}));
    assert!(unknown.is_err());
}

#[test]
fn an_experiment_with_clients_can_be_replayed() {
    let mut lab = Laboratory::new(settings(3, 7));
    lab.leader();
    let lock = json!({"name": "file", "ttl": 5, "writes": "/file"});
    add_client(&mut lab, json!({"does": {"lock": lock}}));
    add_client(&mut lab, json!({"does": {"watch": {}}}));
    lab.run(3_000);
    lab.act(Action::Pause(11));
    lab.act(Action::Crash(1));
    lab.run(8_000);
    lab.act(Action::Heal(true));
    lab.run(5_000);
    let saved = lab.request_string(|id| Request::Save { id });
    let mut other = Laboratory::new(settings(1, 1));
    let loaded = other.request(|id| Request::Load { id, experiment: saved });
    assert_eq!(loaded, Ok(LabResponse::Text(lab.trace_hash())));
    assert_eq!(other.state().clients, lab.state().clients);
}

#[test]
fn locks_and_elections_work_in_the_terminal() {
    let mut lab = Laboratory::new(settings(3, 8));
    lab.leader();
    let first = lab.start("lock file", None, false);
    lab.run(500);
    let second = lab.start("lock file", None, false);
    lab.run(500);
    assert!(lab.output(first).stdout.starts_with("file/"), "{:?}", lab.output(first));
    assert_eq!(lab.output(second).stdout, "");
    lab.interrupt(first);
    lab.run(500);
    assert!(lab.output(second).stdout.starts_with("file/"), "{:?}", lab.output(second));
    let leader = lab.start("elect boss me", None, false);
    lab.run(500);
    assert!(lab.output(leader).stdout.ends_with("me\n"), "{:?}", lab.output(leader));
}
