//! What the pictures show at the visible moment: the engine's answers without the preparation of a
//! step and without later events, and what the step's buttons are going to do.

use std::rc::Rc;

use coracle_lab::looks::activity::{Activity, Call, Origin, Reply};
use coracle_lab::looks::history::History;
use coracle_lab::looks::{Key, Lease};
use coracle_lab::protocol::{ClientView, Condition, Nanos, NodeNumber};
use coracle_lab::shell::Purpose;
use coracle_lessons::lesson::{Step, Text};
use coracle_lessons::script::{Command, Instruction};

use crate::state::State;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Scene {
    pub(super) store: Rc<History>,
    pub(super) activity: Activity,
    pub(super) leases: Vec<Lease>,
    pub(super) compared: Vec<(Vec<u8>, i64, Option<Key>)>,
    pub(super) clients: Vec<ClientView>,
    /// The nodes that have crashed.
    pub(super) down: Vec<NodeNumber>,
    pub(super) commands: Vec<Typed>,
    /// The commands of the step's buttons.
    pub(super) offered: Vec<Offered>,
    /// Those of their keys that the store has had.
    written: Vec<Vec<u8>>,
    pub(super) is_past: bool,
    /// Whether `store` is not the state of the visible moment.
    pub(super) is_outdated: bool,
}

/// The command of a button in a lesson.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offered {
    pub(crate) command: Command,
    pub(crate) purpose: Purpose,
}

/// A command in the terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Typed {
    pub(super) id: u64,
    pub(super) line: String,
    pub(super) purpose: Purpose,
    pub(super) code: Option<i32>,
}

impl Scene {
    pub(super) fn of(state: &State) -> Scene {
        let contents = &state.contents;
        let typed = |run: &Rc<crate::state::runs::Run>| Typed {
            id: run.id,
            line: run.line.clone(),
            purpose: run.purpose.clone(),
            code: run.code,
        };
        let down = state.view.lab.nodes.iter().filter(|node| node.condition == Condition::Down);
        let mut scene = Scene {
            down: down.map(|node| node.id).collect(),
            store: contents.history.clone(),
            activity: contents.activity.clone(),
            leases: contents.leases.clone(),
            compared: contents.compared.clone(),
            clients: state.view.lab.clients.clone(),
            commands: state.shown_runs().iter().map(typed).collect(),
            offered: state.classroom.lesson().map(|open| offered(open.step())).unwrap_or_default(),
            written: contents.written.clone(),
            is_past: state.playback.is_looking_back(),
            is_outdated: contents.is_outdated,
        };
        let since = state.classroom.prepared_at();
        scene.activity.calls.retain(|call| call.origin.at >= since);
        scene.activity.transactions.retain(|it| it.origin.at >= since);
        if scene.is_past {
            let revision = state.view.lab.nodes.iter().map(|node| node.revision).max().unwrap_or(1);
            scene.go_back(state.view.lab.time, revision);
        }
        scene
    }

    /// Removes what happened after an earlier moment.
    fn go_back(&mut self, time: Nanos, revision: i64) {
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
        self.written.clear();
        let store = Rc::make_mut(&mut self.store);
        self.is_outdated |= revision < store.first;
        store.revision = revision.clamp(store.first.min(store.revision), store.revision);
        for key in &mut store.keys {
            key.versions.retain(|version| version.of.mod_revision <= store.revision);
        }
        store.keys.retain(|key| !key.versions.is_empty());
        store.count = store.present().count() as u64;
        // The record has no leases, but the keys name theirs.
        self.leases.clear();
        for key in store.present().filter(|key| key.lease != 0) {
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
    pub(super) fn access(&self) -> Option<&Call> {
        self.activity.calls.iter().rfind(|call| call.range.is_some())
    }

    pub(super) fn command(&self, origin: Origin) -> Option<&Typed> {
        self.commands.iter().find(|typed| Some(typed.id) == origin.command)
    }

    pub(super) fn client(&self, origin: Origin) -> Option<&ClientView> {
        self.clients.iter().find(|client| client.id == origin.client)
    }

    /// The first command of the step's buttons with this purpose.
    pub(super) fn offer(&self, purpose: Purpose) -> Option<&Command> {
        self.offered.iter().find(|it| it.purpose == purpose).map(|it| &it.command)
    }

    /// The keys that the step's buttons put, and that the store has not had yet.
    pub(super) fn expected_keys(&self) -> Vec<Vec<u8>> {
        let mut keys = put_keys(&self.offered);
        keys.retain(|key| !self.written.contains(key) && !has_had(&self.store, key));
        keys
    }
}

fn put_keys(offered: &[Offered]) -> Vec<Vec<u8>> {
    let lines =
        offered.iter().flat_map(|it| [&it.command.line].into_iter().chain(&it.command.input));
    let key = |line: &String| line.strip_prefix("put ")?.split(' ').next().map(Vec::from);
    let mut keys: Vec<Vec<u8>> = lines.filter_map(key).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn has_had(store: &History, key: &[u8]) -> bool {
    store.keys.iter().any(|known| known.key == key)
}

/// The keys that the step's buttons put, and that `store` or an earlier history has had.
pub(super) fn written_keys(state: &State, store: &History) -> Vec<Vec<u8>> {
    let Some(open) = state.classroom.lesson() else { return Vec::new() };
    let mut keys = put_keys(&offered(open.step()));
    keys.retain(|key| state.contents.written.contains(key) || has_had(store, key));
    keys
}

fn offered(step: &Step) -> Vec<Offered> {
    let mut commands = Vec::new();
    for text in &step.text {
        let Text::Buttons(buttons) = text else { continue };
        for instruction in buttons.iter().flat_map(|(_, script)| script) {
            if let Instruction::Exec(command) = instruction {
                let purpose = Purpose::of(&command.line);
                commands.push(Offered { command: command.clone(), purpose });
            }
        }
    }
    commands
}
