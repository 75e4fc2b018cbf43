//! The data from which the pictures are drawn, as of the displayed time. It holds the engine's
//! query results, without the step's setup and any later events, and the commands of the step's
//! buttons.

use std::rc::Rc;

use coracle_lab::protocol::{ClientView, Condition, Nanos, NodeNumber};
use coracle_lab::queries::activity::{Activity, Call, Reply, RequestOrigin};
use coracle_lab::queries::history::StoreHistory;
use coracle_lab::queries::{Key, Lease};
use coracle_lab::shell::CommandPurpose;
use coracle_lessons::lesson::{Step, Text};
use coracle_lessons::script::{Command, Instruction};

use crate::state::State;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Scene {
    pub(super) store: Rc<StoreHistory>,
    pub(super) activity: Activity,
    pub(super) leases: Vec<Lease>,
    pub(super) compared_keys: Vec<(Vec<u8>, i64, Option<Key>)>,
    pub(super) clients: Vec<ClientView>,
    /// The nodes that have crashed.
    pub(super) crashed_nodes: Vec<NodeNumber>,
    pub(super) commands: Vec<TerminalCommand>,
    /// The commands of the step's buttons.
    pub(super) button_commands: Vec<ButtonCommand>,
    /// The keys that the step's buttons put and that have existed in the store.
    written_keys: Vec<Vec<u8>>,
    pub(super) is_rewound: bool,
    /// Whether `store` is stale, rather than the state at the displayed time.
    pub(super) is_stale: bool,
}

/// The command of a button in a lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ButtonCommand {
    pub(crate) command: Command,
    pub(crate) purpose: CommandPurpose,
}

/// A command in the terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TerminalCommand {
    pub(super) id: u64,
    pub(super) line: String,
    pub(super) purpose: CommandPurpose,
    pub(super) code: Option<i32>,
}

impl Scene {
    pub(super) fn from_state(state: &State) -> Scene {
        let contents = &state.contents;
        let typed = |run: &Rc<crate::state::runs::CommandRun>| TerminalCommand {
            id: run.id,
            line: run.line.clone(),
            purpose: run.purpose.clone(),
            code: run.exit_code,
        };
        let down = state.view.lab.nodes.iter().filter(|node| node.condition == Condition::Down);
        let mut scene = Scene {
            crashed_nodes: down.map(|node| node.id).collect(),
            store: contents.history.clone(),
            activity: contents.activity.clone(),
            leases: contents.leases.clone(),
            compared_keys: contents.compared_keys.clone(),
            clients: state.view.lab.clients.clone(),
            commands: state.shown_runs().iter().map(typed).collect(),
            button_commands: state
                .classroom
                .lesson()
                .map(|open| button_commands(open.step()))
                .unwrap_or_default(),
            written_keys: contents.written_keys.clone(),
            is_rewound: state.playback.is_rewound(),
            is_stale: contents.is_stale,
        };
        let since = state.classroom.prepared_at();
        scene.activity.calls.retain(|call| call.origin.at >= since);
        scene.activity.transactions.retain(|it| it.origin.at >= since);
        if scene.is_rewound {
            let revision = state.view.lab.nodes.iter().map(|node| node.revision).max().unwrap_or(1);
            scene.rewind(state.view.lab.time, revision);
        }
        scene
    }

    /// Rewinds the scene, by removing everything after `time` and `revision`.
    fn rewind(&mut self, time: Nanos, revision: i64) {
        let Activity { calls, transactions, watchers, .. } = &mut self.activity;
        let forget = |reply: &mut Option<Reply>| _ = reply.take_if(|reply| reply.at > time);
        calls.retain(|call| call.origin.at <= time);
        calls.iter_mut().for_each(|call| forget(&mut call.reply));
        transactions.retain(|it| it.origin.at <= time);
        transactions.iter_mut().for_each(|it| forget(&mut it.reply));
        watchers.retain(|watcher| watcher.origin.at <= time);
        for watcher in watchers {
            let later = watcher.events.iter().filter(|event| event.at > time).count();
            watcher.events.truncate(watcher.events.len() - later);
            watcher.count -= later as u64;
            if watcher.closed.take_if(|closed| *closed > time).is_some() {
                watcher.compacted = 0;
            }
        }
        self.written_keys.clear();
        let store = Rc::make_mut(&mut self.store);
        self.is_stale |= revision < store.first;
        store.revision = revision.clamp(store.first.min(store.revision), store.revision);
        for key in &mut store.keys {
            key.versions.retain(|version| version.of.mod_revision <= store.revision);
        }
        store.keys.retain(|key| !key.versions.is_empty());
        store.count = store.current_keys().count() as u64;
        // Past leases are not recorded, so reconstruct them from the keys' lease IDs.
        self.leases.clear();
        for key in store.current_keys().filter(|key| key.lease != 0) {
            if !self.leases.iter().any(|lease| lease.id == key.lease) {
                let known = self.activity.leases.iter().find(|it| it.id == key.lease);
                let ttl = known.map_or(0, |known| known.ttl);
                self.leases.push(Lease { id: key.lease, ttl, ..Lease::default() });
            }
            let lease = self.leases.iter_mut().find(|lease| lease.id == key.lease);
            lease.into_iter().for_each(|it| it.keys.push(String::from_utf8_lossy(&key.key).into()));
        }
        self.activity.leases.retain(|it| self.leases.iter().any(|lease| lease.id == it.id));
    }

    /// The terminal's latest get, put or del.
    pub(super) fn latest_kv_call(&self) -> Option<&Call> {
        self.activity.calls.iter().rfind(|call| call.range.is_some())
    }

    pub(super) fn command(&self, origin: RequestOrigin) -> Option<&TerminalCommand> {
        self.commands.iter().find(|typed| Some(typed.id) == origin.command)
    }

    pub(super) fn client(&self, origin: RequestOrigin) -> Option<&ClientView> {
        self.clients.iter().find(|client| client.id == origin.client)
    }

    /// The first command of the step's buttons with this purpose.
    pub(super) fn button_command(&self, purpose: CommandPurpose) -> Option<&Command> {
        self.button_commands.iter().find(|it| it.purpose == purpose).map(|it| &it.command)
    }

    /// The keys that the step's buttons would write, and that have never been in the store.
    pub(super) fn expected_keys(&self) -> Vec<Vec<u8>> {
        let mut keys = keys_put_by_buttons(&self.button_commands);
        keys.retain(|key| !self.written_keys.contains(key) && !has_existed(&self.store, key));
        keys
    }
}

fn keys_put_by_buttons(button_commands: &[ButtonCommand]) -> Vec<Vec<u8>> {
    let lines = button_commands
        .iter()
        .flat_map(|it| [&it.command.line].into_iter().chain(&it.command.input));
    let key = |line: &String| line.strip_prefix("put ")?.split(' ').next().map(Vec::from);
    let mut keys: Vec<Vec<u8>> = lines.filter_map(key).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn has_existed(store: &StoreHistory, key: &[u8]) -> bool {
    store.keys.iter().any(|known| known.key == key)
}

/// The keys that the step's buttons put, and that appear in `store` or appeared in an earlier query
/// result.
pub(super) fn written_keys(state: &State, store: &StoreHistory) -> Vec<Vec<u8>> {
    let Some(open) = state.classroom.lesson() else { return Vec::new() };
    let mut keys = keys_put_by_buttons(&button_commands(open.step()));
    keys.retain(|key| state.contents.written_keys.contains(key) || has_existed(store, key));
    keys
}

fn button_commands(step: &Step) -> Vec<ButtonCommand> {
    let mut commands = Vec::new();
    for text in &step.text {
        let Text::Buttons(buttons) = text else { continue };
        for instruction in buttons.iter().flat_map(|(_, script)| script) {
            if let Instruction::Exec(command) = instruction {
                let purpose = CommandPurpose::classify(&command.line);
                commands.push(ButtonCommand { command: command.clone(), purpose });
            }
        }
    }
    commands
}
