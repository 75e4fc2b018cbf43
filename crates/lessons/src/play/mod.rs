//! Prepares a step's cluster, plays scripts on it, and checks the step's goals.
//!
//! The page and the tests of the lessons use the same code, so a step that a test can solve can be
//! solved in the page.
//!
//! | module | holds |
//! |---|---|
//! | this file | scripts, on any host of the laboratory |
//! | [`nodes`] | the nodes behind names such as `leader` |
//! | [`goals`] | the learner's progress through the goals |
//! | [`judge`], [`miss`] | whether one condition holds, and why not |
//! | [`transcript`] | the requests and responses of a command |
//! | [`reads`], [`writes`] | conditions about requests |
//! | [`output`] | conditions about a command's words and output |
//! | [`cluster`] | conditions about nodes and links |
//! | [`service`] | conditions about applications and the health of the cluster |
//! | [`variant`] | the details of an incident |
//! | [`facts`] | conditions that only the nodes can check: keys, leases, watches |
//! | [`feedback`] | what an attempt did, in words |
//! | [`story`], [`challenge`] | the stops of a story; the moves of a challenge |
//! | [`recording`] | the recorded frames of a story |
//! | [`moment`] | a moment of a run as a part of an address |
//! | [`local`] | a laboratory in one thread |
//! | [`check`] | plays a script as a learner, to check a lesson |

pub mod challenge;
pub mod check;
mod cluster;
mod facts;
mod feedback;
pub mod goals;
mod judge;
pub mod local;
mod miss;
pub mod moment;
mod nodes;
mod output;
mod reads;
pub mod recording;
mod service;
pub mod story;
mod transcript;
mod variant;
mod writes;

use coracle_lab::looks::{Look, Seen};
use coracle_lab::protocol::{Action, Lab, Nanos, NodeNumber, Settings};

pub use self::facts::Facts;
use self::goals::Ran;
use self::judge::Judge;
pub use self::nodes::{Beginning, leader, node};
pub use self::transcript::Transcript;
pub use self::variant::{Details, VARIANTS, with_seed};
use crate::condition::Condition;
use crate::lesson::Task;
use crate::script::{Command, Instruction, NODES};

/// How long a script waits for a condition, and the interval of the checks, in virtual
/// milliseconds.
const PATIENCE_MS: u32 = 120_000;
const STRIDE_MS: u32 = 100;
/// How long after the first election all members have published their names and addresses.
const PUBLISHED_MS: u32 = 1_000;

/// A host of the laboratory. Time is paused unless a method advances it.
#[allow(async_fn_in_trait)] // Nothing here is sent to another thread.
pub trait Laboratory {
    /// Begins a new experiment.
    async fn start(&self, settings: Settings) -> Result<(), String>;
    async fn state(&self) -> Result<Lab, String>;
    /// Answers a query, which changes nothing.
    async fn look(&self, look: Look) -> Result<Seen, String>;
    async fn act(&self, action: Action) -> Result<(), String>;
    /// Is called after the actions of one instruction.
    async fn acted(&self) -> Result<(), String> {
        Ok(())
    }
    /// Advances time by this number of virtual milliseconds.
    async fn run(&self, millis: u32) -> Result<(), String>;
    /// The same between two checks of a condition.
    async fn stride(&self, millis: u32) -> Result<(), String> {
        self.run(millis).await
    }
    /// Runs a command, and waits for its end unless it runs until it is interrupted. Returns its
    /// output.
    async fn exec(&self, command: &Command, node: Option<NodeNumber>) -> Result<String, String>;
    /// Sends Ctrl-C to the command that [`to_stop`] selects. Only a learner has such commands.
    async fn stop(&self, line: &str) -> Result<(), String> {
        Err(format!("no {line} is running"))
    }
}

/// The oldest running command that begins with `line`.
pub fn to_stop(runs: &[impl Ran], line: &str) -> Option<u64> {
    runs.iter().find(|run| run.code().is_none() && run.line().starts_with(line)).map(Ran::id)
}

/// Starts the cluster of a step, waits for its leader, and runs the step's preparing script.
///
/// # Errors
/// Returns a sentence if the laboratory reports an error.
pub async fn prepare(laboratory: &impl Laboratory, task: &Task) -> Result<Player, String> {
    let settings = serde_json::from_str(&task.setup).map_err(|error| error.to_string())?;
    laboratory.start(settings).await?;
    let any = Condition { leader: Some("any".to_owned()), agree: true, ..Condition::default() };
    let mut player = Player::default();
    player.wait(laboratory, &any).await?;
    laboratory.run(PUBLISHED_MS).await?;
    let lab = laboratory.state().await?;
    (player.beginning, player.details) = (Beginning::of(&lab), Details::of(task, &lab));
    player.formed_at = lab.time;
    for instruction in &task.scene {
        player.play(laboratory, instruction).await?;
    }
    player.ready_at = laboratory.state().await?.time;
    Ok(player)
}

/// Plays scripts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Player {
    pub beginning: Beginning,
    /// The time at which the preparing script began.
    pub formed_at: Nanos,
    /// The time at which the cluster was ready.
    pub ready_at: Nanos,
    pub details: Details,
    /// The interval in which `until` checks its condition, in place of the usual one.
    stride_ms: Option<u32>,
    /// The member that was added last.
    member: String,
    /// The lease in the first key of the list of a lock that was printed last.
    holder: String,
    /// The lease that was granted last.
    lease: String,
    /// The revision that was printed last.
    revision: String,
}

impl Player {
    /// Carries out one instruction.
    ///
    /// # Errors
    /// Returns a sentence if it fails, or if a condition does not hold in time.
    pub async fn play(
        &mut self,
        laboratory: &impl Laboratory,
        instruction: &Instruction,
    ) -> Result<(), String> {
        match instruction {
            Instruction::Exec(command) => {
                let lab = laboratory.state().await?;
                let node = match &command.node {
                    Some(name) => Some(self.find(&lab, name)?),
                    None => None,
                };
                let command = Command { line: self.line(&command.line), ..command.clone() };
                let printed = laboratory.exec(&command, node).await?;
                self.hear(&printed);
                Ok(())
            }
            Instruction::Stop(line) => laboratory.stop(line).await,
            Instruction::Act(text) => {
                let action = self.action(&laboratory.state().await?, text)?;
                laboratory.act(action).await?;
                laboratory.acted().await
            }
            Instruction::Acts(texts) => {
                let lab = laboratory.state().await?;
                for text in texts {
                    laboratory.act(self.action(&lab, text)?).await?;
                }
                laboratory.acted().await
            }
            Instruction::Run(millis) => laboratory.run(*millis).await,
            Instruction::Until(condition) => self.wait(laboratory, condition).await,
        }
    }

    /// Replaces the names in braces in a command line.
    pub fn line(&self, line: &str) -> String {
        let line = self.details.fill(line);
        let line = line.replace("{member}", &self.member).replace("{holder}", &self.holder);
        line.replace("{lease}", &self.lease).replace("{revision}", &self.revision)
    }

    /// Stores the IDs and the revision in a command's output, if there are any.
    pub fn hear(&mut self, printed: &str) {
        let between = |start: &str, end: &str| {
            let (_, rest) = printed.split_once(start)?;
            rest.split_once(end).map(|(found, _)| found.to_owned())
        };
        if let Some(lease) = between("lease ", " granted") {
            self.lease = lease;
        }
        if let Some(member) = between("Member ", " added") {
            self.member = member.trim().to_owned();
        }
        if let Some(Ok(id)) = between(r#""member":{"ID":"#, ",").map(|id| id.parse::<u64>()) {
            self.member = format!("{id:x}");
        }
        let key = printed.lines().next().and_then(|key| key.rsplit_once('/'));
        if let Some((_, lease)) = key.filter(|(_, id)| u64::from_str_radix(id, 16).is_ok()) {
            self.holder = lease.to_owned();
        }
        if let Some(revision) = between("\"Revision\" : ", "\n") {
            self.revision = revision;
        }
    }

    /// The node with this name now.
    ///
    /// # Errors
    /// Returns a sentence if there is none.
    pub fn find(&self, lab: &Lab, name: &str) -> Result<NodeNumber, String> {
        node(&self.details.fill(name), lab, self.beginning)
            .ok_or_else(|| format!("there is no {name} now"))
    }

    /// Replaces the names of nodes in an action by their current numbers.
    ///
    /// # Errors
    /// Returns a sentence if a node does not exist.
    pub fn action(&self, lab: &Lab, text: &str) -> Result<Action, String> {
        let mut text = self.details.fill(text);
        // It contains texts of its own, and no names of nodes.
        if text.starts_with("{\"add_client\"") {
            return serde_json::from_str(&text).map_err(|error| error.to_string());
        }
        for number in (1..=9).chain(11..=15) {
            text = text.replace(&format!("\"{number}\""), &number.to_string());
        }
        for name in NODES {
            let quoted = format!("\"{name}\"");
            if text.contains(&quoted) {
                text = text.replace(&quoted, &self.find(lab, name)?.to_string());
            }
        }
        serde_json::from_str(&text).map_err(|error| error.to_string())
    }

    /// Carries out a script without waiting for the ends of its commands.
    async fn perform(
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
            let node = command.node.as_ref().map(|name| self.find(&lab, name)).transpose()?;
            terminal.begin(&Command { line: self.line(&command.line), ..command.clone() }, node);
        }
        Ok(())
    }

    /// Whether a condition holds now, for the cluster and for these commands.
    async fn holds(
        &self,
        laboratory: &impl Laboratory,
        wanted: &Condition,
        runs: &[&dyn Ran],
    ) -> Result<bool, String> {
        let lab = laboratory.state().await?;
        let mut questions = Vec::new();
        judge::questions(wanted, &mut questions);
        let facts = Facts::ask(laboratory, lab.time, questions).await?;
        let attempts: Vec<_> =
            runs.iter().map(|run| judge::Attempt { run: *run, moments: [&lab; 2] }).collect();
        let judge = Judge { attempts: &attempts, ..Judge::of_state(&lab, self.beginning, &facts) };
        Ok(judge.check(wanted).is_ok())
    }

    async fn wait(&self, laboratory: &impl Laboratory, wanted: &Condition) -> Result<(), String> {
        let stride_ms = self.stride_ms.unwrap_or(STRIDE_MS);
        for _ in 0..PATIENCE_MS / stride_ms {
            if self.holds(laboratory, wanted, &[]).await? {
                return Ok(());
            }
            laboratory.stride(stride_ms).await?;
        }
        Err(format!("the cluster did not reach the expected state within {PATIENCE_MS} ms"))
    }
}
