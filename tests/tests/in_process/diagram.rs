//! Checks the history diagram's linearizability verdict against a brute-force search.

use std::collections::BTreeSet;

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::queries::diagram::TimeRange;
use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Action, LabResponse, Request, Rule};
use coracle_tests::laboratory::{Laboratory, settings};
use serde_json::Value;

#[derive(Clone, Debug)]
struct Call {
    start_time: f64,
    /// When the response arrived; infinite if there was none.
    end_time: f64,
    key: usize,
    is_write: bool,
    /// The value that was written or read; 0 if the key does not exist.
    value: u32,
}

/// Runs concurrent commands under faults, and returns the history diagram. Even seeds use
/// serializable reads, and multiples of five lose writes.
fn simulate(seed: u64) -> Value {
    let (mut lab, mut random) = (Laboratory::with_pictures(settings(3, seed)), SplitMix64(seed));
    lab.leader();
    lab.run(500);
    if seed.is_multiple_of(5) {
        lab.act(Action::RuleOff(Rule::Sync));
    }
    for number in 1..=30 {
        let (node, key) = (random.next_below(3) as u8 + 1, random.next_below(2));
        match number {
            6 | 21 => lab.act(Action::Isolate(node)),
            18 => {
                (1..=3).for_each(|node| lab.act(Action::Crash(node)));
                lab.act(Action::Heal(true));
                lab.leader();
            }
            _ => {}
        }
        let line = match random.next_below(10) {
            0..4 => format!("put {key} {number}"),
            4 => format!("del {key}"),
            5..8 if seed.is_multiple_of(2) => format!("get {key} --consistency=s"),
            _ => format!("get {key}"),
        };
        lab.start_with_input(&format!("{line} --command-timeout=400ms"), node, None);
        lab.run(1 + random.next_below(20).pow(2) / 2);
    }
    lab.run(500);
    let query = Query::Diagram(TimeRange { from_ms: 0, to_ms: 0 });
    let Ok(LabResponse::QueryResult(seen)) = lab.request(|id| Request::Query { id, query }) else {
        panic!()
    };
    let QueryResult::Diagram(diagram) = *seen else { panic!("{seen:?}") };
    serde_json::from_str(&diagram.json).expect("JSON")
}

fn parse_call(operation: &Value) -> Call {
    let words: Vec<&str> = operation["label"].as_str().expect("a label").split(' ').collect();
    let result = operation["result"].as_str().unwrap_or_default();
    let value = if words[0] == "put" { Some(words[2]) } else { result.split('=').nth(1) };
    let ended = operation["ended_ms"].as_f64().filter(|_| operation["revision"] != "0");
    Call {
        start_time: operation["begun_ms"].as_f64().expect("a time"),
        end_time: ended.unwrap_or(f64::INFINITY),
        key: words[1].parse().expect("a key"),
        is_write: words[0] != "get" && result != "0 deleted",
        value: value.and_then(|it| it.parse().ok()).unwrap_or(0),
    }
}

/// A state of the search over all orders, which uses only the printed values and the times: a bit
/// set of the applied calls, and the values of both keys.
type State = (u64, [u32; 2]);

fn apply_call(calls: &[Call], (done, mut values): State, next: usize) -> Option<State> {
    let (call, is_done) = (&calls[next], |at: usize| done >> at & 1 == 1);
    let is_due = (0..calls.len()).all(|at| is_done(at) || calls[at].end_time >= call.start_time);
    let fits = call.is_write || values[call.key] == call.value && call.end_time.is_finite();
    values[call.key] = call.value;
    (is_due && fits && !is_done(next)).then_some((done | 1 << next, values))
}

fn is_complete(calls: &[Call], (done, _): State) -> bool {
    (0..calls.len()).all(|at| done >> at & 1 == 1 || calls[at].end_time.is_infinite())
}

fn is_linearizable(calls: &[Call], state: State, visited: &mut BTreeSet<State>) -> bool {
    let mut next = (0..calls.len()).filter_map(|at| apply_call(calls, state, at));
    is_complete(calls, state)
        || visited.insert(state) && next.any(|it| is_linearizable(calls, it, visited))
}

#[test]
fn linearizability_verdict_matches_brute_force_on_100_histories() {
    let (mut violations, mut only_by_revisions) = (0, 0);
    for seed in 1..=100 {
        let run = simulate(seed);
        let calls: Vec<Call> =
            run["operations"].as_array().unwrap().iter().map(parse_call).collect();
        let index = |number: &Value| number.as_u64().unwrap() as usize;
        let (kind, found) = run["verdict"].as_object().unwrap().iter().next().unwrap();
        if let Some(order) = found.as_array() {
            let end =
                order.iter().try_fold(State::default(), |it, at| apply_call(&calls, it, index(at)));
            assert!(end.is_some_and(|end| is_complete(&calls, end)), "seed {seed}: {run}");
            continue;
        }
        assert!(seed % 2 == 0 || seed % 5 == 0, "seed {seed} has broken no rule: {run}");
        violations += 1;
        // Linearizability is checked for each key separately.
        let has_order = |key| {
            let calls: Vec<Call> = calls.iter().filter(|it| it.key == key).cloned().collect();
            is_linearizable(&calls, State::default(), &mut BTreeSet::new())
        };
        if has_order(0) && has_order(1) {
            // The values do not show the violation, so the revisions in the responses must prove
            // it.
            let first =
                index(if found["link"].is_null() { &found["earlier"] } else { &found["link"] });
            let later = index(&found["later"]);
            let revision = |at: usize| -> i64 {
                run["operations"][at]["revision"].as_str().unwrap().parse().unwrap()
            };
            let revision_decreases =
                revision(later) < revision(first) + i64::from(kind == "reused");
            assert!(
                calls[first].end_time < calls[later].start_time && revision_decreases,
                "seed {seed}: {run}"
            );
            only_by_revisions += 1;
        }
    }
    println!("{violations} violations, {only_by_revisions} of them visible only in the revisions");
    assert!(violations - only_by_revisions >= 20);
}
