//! Keeps the terminal of the visitor's own cluster across a reload, as its disks are kept.

use coracle_lab::protocol::{NodeNumber, StorageReason};
use serde::{Deserialize, Serialize};
use yew::platform::spawn_local;

use super::Controller;
use crate::dom;
use crate::state::Msg;
use crate::state::clusters::OwnCluster;
use crate::state::runs::{CommandRun, CommandRuns, OutputSource};

/// The key in session storage. It lasts only as long as the tab, and a text that another release
/// cannot parse is ignored.
const STORAGE_KEY: &str = "coracle-terminal";
/// Older commands are dropped beyond this size. Browsers store about five times as much.
const TRANSCRIPT_BYTES_MAX: usize = 1_000_000;

#[derive(Serialize, Deserialize)]
struct SavedCommand {
    line: String,
    node: Option<NodeNumber>,
    output: Vec<SavedOutput>,
    exit_code: Option<i32>,
}

#[derive(Serialize, Deserialize)]
struct SavedOutput {
    source: OutputSource,
    text: String,
}

/// Restores the terminal when the cluster has resumed from its disks, and saves it when the page is
/// left, until the listener is dropped.
pub(crate) fn keep(control: &Controller) -> dom::Listener {
    spawn_local(restore(control.clone()));
    let store = control.store.clone();
    dom::Listener::new(dom::window().into(), "pagehide", move |_| {
        let state = store.read();
        let own = OwnCluster::of(&state);
        if own.storage.is_some() {
            let is_saved = !own.is_in_memory() && !own.has_stopped;
            dom::store_in_session(STORAGE_KEY, is_saved.then(|| serialize(own.runs)).as_deref());
        }
    })
}

fn serialize(runs: &CommandRuns) -> String {
    let mut bytes = 0;
    let newest = runs.all().into_iter().rev().map(|run| run.with_pipeline()).take_while(|run| {
        bytes += run.line.len() + run.output.iter().map(|(_, data)| data.len()).sum::<usize>();
        bytes <= TRANSCRIPT_BYTES_MAX
    });
    let mut commands: Vec<_> = newest.map(|run| to_saved(&run)).collect();
    commands.reverse();
    serde_json::to_string(&commands).unwrap_or_default()
}

fn to_saved(run: &CommandRun) -> SavedCommand {
    let output = run.output.iter().map(|(source, data)| SavedOutput {
        source: *source,
        text: String::from_utf8_lossy(data).into_owned(),
    });
    let (line, node, exit_code) = (run.line.clone(), run.node, run.exit_code);
    SavedCommand { line, node, output: output.collect(), exit_code }
}

async fn restore(control: Controller) {
    while control.store.get(|it| it.clusters.is_guest() || it.storage.is_none()) {
        let _ = control.store.next_change().await;
    }
    let has_resumed = control.store.read().storage == Some(StorageReason::Browser);
    let text = dom::stored_in_session(STORAGE_KEY).filter(|_| has_resumed).unwrap_or_default();
    let mut runs = CommandRuns::default();
    for command in serde_json::from_str::<Vec<SavedCommand>>(&text).unwrap_or_default() {
        let id = control.engine.next_id();
        runs.begin(id, command.line, command.node);
        command.output.iter().for_each(|it| runs.push(id, it.source, it.text.as_bytes()));
        command.exit_code.into_iter().for_each(|code| runs.record_exit(id, code));
    }
    runs.cancel_running();
    runs.checkpoint(0);
    control.dispatch(Msg::EarlierRuns(runs));
}
