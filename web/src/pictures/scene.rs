//! The data from which the pictures are drawn, as of the displayed time. It holds the engine's
//! query results, without the step's setup and any later events, and the commands of the step's
//! buttons.

use std::rc::Rc;

use coracle_lab::protocol::queries::activity::{Activity, Call, RequestOrigin};
use coracle_lab::protocol::queries::history::StoreHistory;
use coracle_lab::protocol::queries::{Key, Lease};
use coracle_lab::protocol::{ClientView, Condition, NodeNumber};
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
    /// `None` while the contents of an earlier moment are being replayed.
    pub(super) fn from_state(state: &State) -> Option<Scene> {
        let contents = match state.past_moment() {
            Some(moment) => {
                &state.past_contents.as_ref().filter(|it| it.moment == moment)?.contents
            }
            None => &state.contents,
        };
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
        Some(scene)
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
