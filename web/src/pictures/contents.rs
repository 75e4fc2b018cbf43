//! Queries the engine for the pictures' data whenever the cluster has changed.

use std::rc::Rc;

use coracle_lab::protocol::queries::activity::{Activity, Transaction};
use coracle_lab::protocol::queries::{Key, KeysQuery, NodeQuery, Query, QueryResult};
use coracle_lab::protocol::{Condition, Nanos};
use yew::platform::spawn_local;

use super::scene::written_keys;
use crate::control::Controller;
use crate::state::contents::{PastContents, StoreContents};
use crate::state::time::PastMoment;
use crate::state::{Msg, State};

/// The polling interval, in wall-clock milliseconds.
const POLL_INTERVAL_MS: u32 = 100;
/// The maximum number of comparisons of a transaction that are shown.
pub(super) const COMPARISONS_MAX: usize = 6;

/// A cache key for the store's contents: while it is unchanged, the store need not be queried
/// again.
#[derive(Clone, Default, PartialEq)]
struct StoreVersion {
    attempt: u32,
    nodes: Vec<(u64, u64, bool)>,
    /// The number of finished commands. It is part of the key because a defragmentation changes the
    /// store without a log entry.
    finished_commands: usize,
    range_start: Vec<u8>,
}

/// A cache key for all query results: while it is unchanged, the results are still valid.
#[derive(Clone, PartialEq)]
struct ContentsVersion {
    time: Nanos,
    newest_command: u64,
    /// `None` if no picture needs the store.
    store: Option<StoreVersion>,
}

fn version(state: &State) -> Option<ContentsVersion> {
    let needs_store = state.pictures().iter().any(super::is_concept_diagram);
    let newest_command = state.runs.newest_id();
    if !state.has_frame || state.fatal_error.is_some() || state.classroom.is_preparing() {
        return None;
    }
    let lab = state.current_lab();
    let store = needs_store.then(|| {
        let nodes = lab.nodes.iter().map(|it| (it.term, it.applied, it.condition == Condition::Up));
        StoreVersion {
            attempt: state.attempt,
            nodes: nodes.collect(),
            finished_commands: state.runs.all().iter().filter(|run| !run.is_running()).count(),
            range_start: range_start(&state.contents.activity),
        }
    });
    (needs_store || newest_command > 0).then_some(ContentsVersion {
        time: lab.time,
        newest_command,
        store,
    })
}

/// The first key of the terminal's latest request. The pictures of a large store start there.
fn range_start(activity: &Activity) -> Vec<u8> {
    let range = activity.calls.iter().rev().find_map(|call| call.range.as_ref());
    range.map(|range| range.key.clone()).unwrap_or_default()
}

/// The cluster that is queried: the live one, or its replay up to an earlier moment.
struct Source<'a> {
    control: &'a Controller,
    moment: Option<&'a PastMoment>,
}

impl Source<'_> {
    async fn query_all(&self, queries: &[Query]) -> Vec<Result<QueryResult, String>> {
        match self.moment {
            Some(moment) => self.control.past.query_all(moment, queries).await,
            None => self.control.engine.query_all(queries).await,
        }
    }
}

/// The transaction that the picture shows: the terminal's latest one, or else that of a program.
pub(super) fn latest_transaction(transactions: &[Transaction]) -> Option<&Transaction> {
    transactions.iter().rfind(|it| it.origin.command.is_some()).or(transactions.last())
}

/// Keeps [`State::contents`] and [`State::past_contents`] up to date until the tab is closed.
pub(crate) fn start_polling(control: Controller) {
    spawn_local(poll_past(control.clone()));
    spawn_local(async move {
        let mut known: Option<ContentsVersion> = None;
        loop {
            control.store.sleep(POLL_INTERVAL_MS).await;
            let (wanted, attempt, before) = {
                let state = control.store.read();
                (version(&state), state.attempt, state.contents.clone())
            };
            let Some(wanted) = wanted.filter(|wanted| known.as_ref() != Some(wanted)) else {
                continue;
            };
            let has_changed = known.as_ref().is_none_or(|known| known.store != wanted.store);
            let source = Source { control: &control, moment: None };
            let mut contents =
                query_contents(&source, &before, wanted.store.as_ref(), has_changed).await;
            contents.written_keys = written_keys(&control.store.read(), &contents.history);
            if control.store.read().attempt == attempt && contents != *before {
                control.dispatch(Msg::Contents(Rc::new(contents)));
            }
            known = Some(wanted);
        }
    });
}

async fn poll_past(control: Controller) {
    loop {
        control.store.sleep(POLL_INTERVAL_MS).await;
        let Some(moment) = control.store.get(missing_past_moment) else { continue };
        let source = Source { control: &control, moment: Some(&moment) };
        let activity = query_contents(&source, &StoreContents::default(), None, true).await;
        let range_start = range_start(&activity.activity);
        let store = StoreVersion { range_start, ..StoreVersion::default() };
        let contents = Rc::new(query_contents(&source, &activity, Some(&store), true).await);
        if control.store.read().past_moment().as_ref() == Some(&moment) {
            control.dispatch(Msg::PastContents(PastContents { moment, contents }));
        }
    }
}

/// The displayed moment, if it is in the past and a picture lacks its contents.
pub(crate) fn missing_past_moment(state: &State) -> Option<PastMoment> {
    let known = state.past_contents.as_ref().map(|past| &past.moment);
    let is_needed = || state.pictures().iter().any(super::is_concept_diagram);
    state.past_moment().filter(|moment| known != Some(moment) && is_needed())
}

async fn query_contents(
    source: &Source<'_>,
    before: &StoreContents,
    store: Option<&StoreVersion>,
    has_changed: bool,
) -> StoreContents {
    let mut contents = before.clone();
    let mut queries = vec![Query::Activity];
    if let Some(store) = store {
        queries.push(Query::Leases(NodeQuery::default()));
        let is_needed = has_changed || before.is_stale || before.history.revision == 0;
        queries.extend(is_needed.then(|| Query::History(store.range_start.clone())));
    }
    let results = source.query_all(&queries).await;
    let is_behind = before.history.revision > 0 && source.control.store.get(has_only_stale_nodes);
    for result in results {
        match result {
            Ok(QueryResult::Activity(activity)) => contents.activity = activity,
            _ if is_behind => contents.is_stale = true,
            Ok(QueryResult::Leases(leases)) => contents.leases = leases.leases,
            Ok(QueryResult::History(history)) => {
                (contents.history, contents.is_stale) = (Rc::new(history), false);
            }
            _ => contents.is_stale = true,
        }
    }
    if store.is_some() {
        contents.compared_keys = query_compared_keys(source, &contents).await;
    }
    contents
}

/// Whether a node that is down has applied more entries than all the others.
fn has_only_stale_nodes(state: &State) -> bool {
    let applied = |is_down: bool| {
        let nodes = state.current_lab().nodes.iter();
        nodes.filter(|it| (it.condition == Condition::Down) == is_down).map(|it| it.applied).max()
    };
    applied(true) > applied(false)
}

/// Reads the keys that the latest transaction compared, at the revision that it saw. This is needed
/// because its response says only whether all comparisons succeeded.
async fn query_compared_keys(
    source: &Source<'_>,
    contents: &StoreContents,
) -> Vec<(Vec<u8>, i64, Option<Key>)> {
    let transaction =
        latest_transaction(&contents.activity.transactions).filter(|it| it.compared_at > 0);
    let Some(transaction) = transaction else { return Vec::new() };
    let revision = transaction.compared_at;
    let mut found = Vec::new();
    for comparison in transaction.comparisons.iter().take(COMPARISONS_MAX) {
        let known =
            contents.compared_keys.iter().find(|it| it.0 == comparison.key && it.1 == revision);
        if let Some(known) = known {
            found.push(known.clone());
        } else if let Ok(key) = String::from_utf8(comparison.key.clone()) {
            let query = Query::Keys(KeysQuery { key: Some(key), revision, ..KeysQuery::default() });
            if let Some(Ok(QueryResult::Keys(mut keys))) = source.query_all(&[query]).await.pop() {
                found.push((comparison.key.clone(), revision, keys.keys.pop()));
            }
        }
    }
    found
}
