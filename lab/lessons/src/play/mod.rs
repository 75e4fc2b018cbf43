//! Prepares a step's cluster, plays scripts on it, and checks the step's goals.
//!
//! The web UI and the lesson tests share this code, so a step that a test can solve can also be
//! solved in the browser.
//!
//! | module | holds |
//! |---|---|
//! | this file | scripts, on any host of the laboratory |
//! | [`nodes`] | resolves node names such as `leader` |
//! | [`goals`] | the learner's progress through the goals |
//! | [`evaluator`], [`mismatch`] | whether one condition holds, and why not |
//! | [`transcript`] | the requests and responses of a command |
//! | [`reads`], [`writes`] | conditions about requests |
//! | [`output`] | conditions about a command's words and output |
//! | [`cluster`] | conditions about nodes and links |
//! | [`service`] | conditions about applications and the health of the cluster |
//! | [`variant`] | the placeholders of an incident |
//! | [`facts`] | conditions that only the nodes can check: keys, leases, watches |
//! | [`feedback`] | what an attempt did, in words |
//! | [`story`], [`challenge`] | the stops of a story; the moves of a challenge |
//! | [`recording`] | the recorded frames of a story |
//! | [`run_link`] | encodes a run as a URL fragment |
//! | [`local`] | a single-threaded laboratory |
//! | [`check`] | plays a script as a learner, to check a lesson |

pub mod challenge;
pub mod check;
mod cluster;
mod evaluator;
mod facts;
mod feedback;
pub mod goals;
pub mod local;
mod mismatch;
mod nodes;
mod output;
pub mod past;
mod reads;
pub mod recording;
pub mod run_link;
mod service;
pub mod story;
mod transcript;
mod variant;
mod writes;

use coracle_lab::protocol::queries::{Query, QueryResult};
use coracle_lab::protocol::{Action, Lab, Nanos, NodeNumber, Settings};
use coracle_lab::replay::with_seeded_leaders;

use self::evaluator::Evaluator;
pub use self::facts::NodeFacts;
use self::goals::ExecutedCommand;
pub use self::nodes::{StepStart, leader, resolve_name};
pub use self::transcript::Transcript;
pub use self::variant::{Placeholders, VARIANT_COUNT, with_seed, with_successors};
use crate::condition::Condition;
use crate::lesson::Task;
use crate::script::{Command, Instruction, NODE_NAMES};

/// The timeout and the polling interval of a script that waits for a condition, in virtual
/// milliseconds.
const WAIT_TIMEOUT_MS: u32 = 120_000;
const POLL_INTERVAL_MS: u32 = 100;
/// The time between the first election and the setup script, so that a step starts with a cluster
/// at rest.
const SETTLE_MS: u32 = 1_000;

/// A host of the laboratory. Time is paused unless a method advances it.
#[allow(async_fn_in_trait)] // Nothing here is sent to another thread.
pub trait Laboratory {
    /// Starts a new cluster with these settings.
    async fn start(&self, settings: Settings) -> Result<(), String>;
    async fn state(&self) -> Result<Lab, String>;
    /// Runs a read-only query.
    async fn query(&self, query: Query) -> Result<QueryResult, String>;
    async fn act(&self, action: Action) -> Result<(), String>;
    /// Hook that is called after all actions of one instruction.
    async fn after_actions(&self) -> Result<(), String> {
        Ok(())
    }
    /// Advances time by this number of virtual milliseconds.
    async fn run(&self, millis: u32) -> Result<(), String>;
    /// Advances time between two polls of a condition.
    async fn run_between_polls(&self, millis: u32) -> Result<(), String> {
        self.run(millis).await
    }
    /// Runs a command and returns its output. Waits for it to exit, unless it runs until
    /// interrupted.
    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String>;
    /// Sends Ctrl-C to the command that [`command_to_stop`] selects. Only implementations with a
    /// learner's terminal have running commands to interrupt.
    async fn stop(&self, line: &str) -> Result<(), String> {
        Err(format!("no {line} is running"))
    }
}

/// The ID of the oldest running command that starts with `line`.
pub fn command_to_stop(runs: &[impl ExecutedCommand], line: &str) -> Option<u64> {
    runs.iter()
        .find(|run| run.exit_code().is_none() && run.line().starts_with(line))
        .map(ExecutedCommand::id)
}

/// The settings of a step's cluster. Scripts and saved answers name nodes by number, so the order
/// in which they are elected is never left to chance.
///
/// # Errors
/// Returns an error message if the step's setup is not valid.
pub fn settings(task: &Task) -> Result<Settings, String> {
    let settings = serde_json::from_str(&task.setup).map_err(|error| error.to_string())?;
    Ok(with_seeded_leaders(&settings))
}

/// Starts a step's cluster, waits for a leader, and runs the step's setup script.
///
/// # Errors
/// Returns an error message if the laboratory fails.
pub async fn prepare(laboratory: &impl Laboratory, task: &Task) -> Result<ScriptPlayer, String> {
    laboratory.start(settings(task)?).await?;
    let any = Condition { leader: Some("any".to_owned()), agree: true, ..Condition::default() };
    let mut player = ScriptPlayer::default();
    player.wait_until(laboratory, &any).await?;
    laboratory.run(SETTLE_MS).await?;
    let lab = laboratory.state().await?;
    (player.step_start, player.placeholders) =
        (StepStart::capture(&lab), Placeholders::choose(task, &lab));
    player.setup_started_at = lab.time;
    for instruction in &task.scene {
        player.play(laboratory, instruction).await?;
    }
    player.ready_at = laboratory.state().await?.time;
    Ok(player)
}

/// Executes a script's instructions, and tracks the values of its placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScriptPlayer {
    pub step_start: StepStart,
    /// The time at which the setup script started.
    pub setup_started_at: Nanos,
    /// The time at which the cluster was ready.
    pub ready_at: Nanos,
    pub placeholders: Placeholders,
    /// Overrides the default interval at which `until` polls its condition.
    poll_interval_ms: Option<u32>,
    /// The ID of the last member added, for `{member}`.
    last_member_id: String,
    /// The lease of the first key in the last lock queue that was listed, for `{holder}`.
    lock_holder_lease: String,
    /// The ID of the last lease granted, for `{lease}`.
    last_lease_id: String,
    /// The last revision printed, for `{revision}`.
    last_revision: String,
}

impl ScriptPlayer {
    /// Executes one instruction.
    ///
    /// # Errors
    /// Returns an error message if the instruction fails, or times out waiting for a condition.
    pub async fn play(
        &mut self,
        laboratory: &impl Laboratory,
        instruction: &Instruction,
    ) -> Result<(), String> {
        match instruction {
            Instruction::Exec(command) => {
                let lab = laboratory.state().await?;
                let node = match &command.node {
                    Some(name) => Some(self.resolve_node(&lab, name)?),
                    None => None,
                };
                let command = Command { line: self.expand_line(&command.line), ..command.clone() };
                let printed = laboratory.exec(&command, node).await?;
                self.capture_output(&printed);
                Ok(())
            }
            Instruction::Stop(line) => laboratory.stop(line).await,
            Instruction::Act(text) => {
                let action = self.parse_action(&laboratory.state().await?, text)?;
                laboratory.act(action).await?;
                laboratory.after_actions().await
            }
            Instruction::Acts(texts) => {
                let lab = laboratory.state().await?;
                for text in texts {
                    laboratory.act(self.parse_action(&lab, text)?).await?;
                }
                laboratory.after_actions().await
            }
            Instruction::Run(millis) => laboratory.run(*millis).await,
            Instruction::Until(condition) => self.wait_until(laboratory, condition).await,
        }
    }

    /// Expands the placeholders in a command line.
    pub fn expand_line(&self, line: &str) -> String {
        let line = self.placeholders.expand(line);
        let line = line
            .replace("{member}", &self.last_member_id)
            .replace("{holder}", &self.lock_holder_lease);
        line.replace("{lease}", &self.last_lease_id).replace("{revision}", &self.last_revision)
    }

    /// Extracts any lease ID, member ID or revision from a command's output, for later
    /// placeholders.
    pub fn capture_output(&mut self, printed: &str) {
        let between = |start: &str, end: &str| {
            let (_, rest) = printed.split_once(start)?;
            rest.split_once(end).map(|(found, _)| found.to_owned())
        };
        if let Some(lease) = between("lease ", " granted") {
            self.last_lease_id = lease;
        }
        if let Some(member) = between("Member ", " added") {
            self.last_member_id = member.trim().to_owned();
        }
        if let Some(Ok(id)) = between(r#""member":{"ID":"#, ",").map(|id| id.parse::<u64>()) {
            self.last_member_id = format!("{id:x}");
        }
        let key = printed.lines().next().and_then(|key| key.rsplit_once('/'));
        if let Some((_, lease)) = key.filter(|(_, id)| u64::from_str_radix(id, 16).is_ok()) {
            self.lock_holder_lease = lease.to_owned();
        }
        if let Some(revision) = between("\"Revision\" : ", "\n") {
            self.last_revision = revision;
        }
    }

    /// Resolves a node name to the node that it currently refers to.
    ///
    /// # Errors
    /// Returns an error message if there is no such node.
    pub fn resolve_node(&self, lab: &Lab, name: &str) -> Result<NodeNumber, String> {
        resolve_name(&self.placeholders.expand(name), lab, self.step_start)
            .ok_or_else(|| format!("there is no {name} now"))
    }

    /// Parses an action, resolving its node names to the current node numbers.
    ///
    /// # Errors
    /// Returns an error message if a node does not exist.
    pub fn parse_action(&self, lab: &Lab, text: &str) -> Result<Action, String> {
        let mut text = self.placeholders.expand(text);
        // `add_client` has no node names, and its strings must not be rewritten.
        if text.starts_with("{\"add_client\"") {
            return serde_json::from_str(&text).map_err(|error| error.to_string());
        }
        for number in (1..=9).chain(11..=15) {
            text = text.replace(&format!("\"{number}\""), &number.to_string());
        }
        for name in NODE_NAMES {
            let quoted = format!("\"{name}\"");
            if text.contains(&quoted) {
                text = text.replace(&quoted, &self.resolve_node(lab, name)?.to_string());
            }
        }
        serde_json::from_str(&text).map_err(|error| error.to_string())
    }

    /// Executes a script without waiting for its commands to exit.
    async fn play_without_waiting(
        &mut self,
        terminal: &impl check::Terminal,
        script: &[Instruction],
    ) -> Result<(), String> {
        for instruction in script {
            let Instruction::Exec(command) = instruction else {
                self.play(terminal, instruction).await?;
                continue;
            };
            let lab = terminal.state().await?;
            let node =
                command.node.as_ref().map(|name| self.resolve_node(&lab, name)).transpose()?;
            terminal.start_command(
                &Command { line: self.expand_line(&command.line), ..command.clone() },
                node,
            );
        }
        Ok(())
    }

    /// Whether a condition holds now, for the cluster and for these commands.
    async fn holds(
        &self,
        laboratory: &impl Laboratory,
        expected: &Condition,
        runs: &[&dyn ExecutedCommand],
    ) -> Result<bool, String> {
        let lab = laboratory.state().await?;
        let mut queries = Vec::new();
        evaluator::collect_queries(expected, &mut queries);
        let facts = NodeFacts::query(laboratory, lab.time, queries).await?;
        let attempts: Vec<_> =
            runs.iter().map(|run| evaluator::Attempt { run: *run, states: [&lab; 2] }).collect();
        let evaluator = Evaluator {
            attempts: &attempts,
            ..Evaluator::for_state(&lab, self.step_start, &facts)
        };
        Ok(evaluator.check(expected).is_ok())
    }

    async fn wait_until(
        &self,
        laboratory: &impl Laboratory,
        expected: &Condition,
    ) -> Result<(), String> {
        let poll_interval_ms = self.poll_interval_ms.unwrap_or(POLL_INTERVAL_MS);
        for _ in 0..WAIT_TIMEOUT_MS / poll_interval_ms {
            if self.holds(laboratory, expected, &[]).await? {
                return Ok(());
            }
            laboratory.run_between_polls(poll_interval_ms).await?;
        }
        Err(format!("the cluster did not reach the expected state within {WAIT_TIMEOUT_MS} ms"))
    }
}
