//! Asks the engine for what the pictures show, whenever the cluster has changed.

use std::rc::Rc;

use coracle_lab::looks::activity::Transaction;
use coracle_lab::looks::{Key, KeysOf, Look, NodeOf, Seen};
use coracle_lab::protocol::{Condition, Nanos};
use yew::platform::spawn_local;

use super::scene::written_keys;
use crate::control::Controller;
use crate::state::contents::Contents;
use crate::state::{Msg, State};

/// The real milliseconds between two rounds of queries.
const INTERVAL_MS: u32 = 100;
/// The maximum number of comparisons of a transaction that are shown.
pub(super) const COMPARISONS_MAX: usize = 6;

/// If this is unchanged, so is the store.
#[derive(Clone, Default, PartialEq)]
struct StoreVersion {
    attempt: u32,
    nodes: Vec<(u64, u64, bool)>,
    /// A defragmentation has no entry in the log.
    ended_commands: usize,
    section: Vec<u8>,
}

/// If this is unchanged, so are all answers.
#[derive(Clone, PartialEq)]
struct Version {
    time: Nanos,
    newest_command: u64,
    /// `None` if no picture needs the store.
    store: Option<StoreVersion>,
}

fn version(state: &State) -> Option<Version> {
    let needs_store = state.pictures().iter().any(super::is_idea);
    let newest_command = state.runs.newest();
    if !state.is_alive || state.fatal.is_some() || state.classroom.is_preparing() {
        return None;
    }
    let lab = state.present();
    let store = needs_store.then(|| {
        let calls = &state.contents.activity.calls;
        let range = calls.iter().rev().find_map(|call| call.range.as_ref());
        let nodes = lab.nodes.iter().map(|it| (it.term, it.applied, it.condition == Condition::Up));
        StoreVersion {
            attempt: state.attempt,
            nodes: nodes.collect(),
            ended_commands: state.runs.all().iter().filter(|run| !run.is_running()).count(),
            section: range.map(|range| range.key.clone()).unwrap_or_default(),
        }
    });
    (needs_store || newest_command > 0).then_some(Version { time: lab.time, newest_command, store })
}

/// The transaction that the picture shows: the terminal's latest one, or else that of a program.
pub(super) fn latest(transactions: &[Transaction]) -> Option<&Transaction> {
    transactions.iter().rfind(|it| it.origin.command.is_some()).or(transactions.last())
}

/// Keeps [`State::contents`] up to date for as long as the page lives.
pub(crate) fn follow(control: Controller) {
    spawn_local(async move {
        let mut known: Option<Version> = None;
        loop {
            control.store.rest(INTERVAL_MS).await;
            let (wanted, attempt, before) = {
                let state = control.store.read();
                (version(&state), state.attempt, state.contents.clone())
            };
            let Some(wanted) = wanted.filter(|wanted| known.as_ref() != Some(wanted)) else {
                continue;
            };
            let has_changed = known.as_ref().is_none_or(|known| known.store != wanted.store);
            let mut contents = ask(&control, &before, wanted.store.as_ref(), has_changed).await;
            contents.written = written_keys(&control.store.read(), &contents.history);
            if control.store.read().attempt == attempt && contents != *before {
                control.dispatch(Msg::Contents(Rc::new(contents)));
            }
            known = Some(wanted);
        }
    });
}

async fn ask(
    control: &Controller,
    before: &Contents,
    store: Option<&StoreVersion>,
    has_changed: bool,
) -> Contents {
    let mut contents = before.clone();
    let mut looks = vec![Look::Activity];
    if let Some(store) = store {
        looks.push(Look::Leases(NodeOf::default()));
        let is_needed = has_changed || before.is_outdated || before.history.revision == 0;
        looks.extend(is_needed.then(|| Look::History(store.section.clone())));
    }
    let answers = control.engine.looks(&looks).await;
    let is_behind = before.history.revision > 0 && has_only_older_copies(&control.store.read());
    for seen in answers {
        match seen {
            Ok(Seen::Activity(activity)) => contents.activity = activity,
            _ if is_behind => contents.is_outdated = true,
            Ok(Seen::Leases(leases)) => contents.leases = leases.leases,
            Ok(Seen::History(history)) => {
                (contents.history, contents.is_outdated) = (Rc::new(history), false);
            }
            _ => contents.is_outdated = true,
        }
    }
    if store.is_some() {
        contents.compared = compared(control, &contents).await;
    }
    contents
}

/// Whether a node that is down has applied more entries than all the others.
fn has_only_older_copies(state: &State) -> bool {
    let applied = |is_down: bool| {
        let nodes = state.present().nodes.iter();
        nodes.filter(|it| (it.condition == Condition::Down) == is_down).map(|it| it.applied).max()
    };
    applied(true) > applied(false)
}

/// Reads the keys that the latest transaction has compared, at the revision that it saw. A response
/// says only whether all comparisons held.
async fn compared(control: &Controller, contents: &Contents) -> Vec<(Vec<u8>, i64, Option<Key>)> {
    let transaction = latest(&contents.activity.transactions).filter(|it| it.compared_at > 0);
    let Some(transaction) = transaction else { return Vec::new() };
    let revision = transaction.compared_at;
    let mut found = Vec::new();
    for comparison in transaction.comparisons.iter().take(COMPARISONS_MAX) {
        let known = contents.compared.iter().find(|it| it.0 == comparison.key && it.1 == revision);
        if let Some(known) = known {
            found.push(known.clone());
        } else if let Ok(key) = String::from_utf8(comparison.key.clone()) {
            let look = Look::Keys(KeysOf { key: Some(key), revision, ..KeysOf::default() });
            if let Some(Ok(Seen::Keys(mut keys))) = control.engine.looks(&[look]).await.pop() {
                found.push((comparison.key.clone(), revision, keys.keys.pop()));
            }
        }
    }
    found
}
