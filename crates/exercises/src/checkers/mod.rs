//! The kinds of exercises. Each says how the student's function is called, and what must hold.
//!
//! `docs/lessons.md` states these contracts for the authors of exercises.

mod cache;
mod counter;
mod fencing;
mod lock;
mod queue;
mod registration;
mod transfer;

use coracle_lessons::exercise::{Checker as Kind, Exercise, Fault};

use crate::sandbox::{Argument, CacheChange, Client, Tool};
use crate::schedule::{Aim, Schedule};
use crate::store::{Store, Write};

/// An error is the sentence about the broken property.
pub(crate) type Check<T = ()> = Result<T, String>;
/// What a tool returns to the student's code, or the message of the error that it throws.
pub(crate) type ToolResult = Result<String, String>;

/// The client's methods that would solve most exercises by themselves.
const RECIPES: &[&str] = &["lock", "elect", "transact", "mirror"];
const NO_SUCH_TOOL: &str = "The code uses a function that this exercise does not provide.";

pub(crate) struct Plan {
    /// The name under which the code exports its function.
    pub(crate) function: &'static str,
    pub(crate) calls: Calls,
    /// The client's methods that throw an error.
    pub(crate) withheld: &'static [&'static str],
    /// The places for outages, the most revealing first.
    pub(crate) aims: &'static [Aim],
    /// The key or the prefix that the exercise is about, or nothing.
    pub(crate) subject: &'static str,
    /// The keys whose values the picture shows at every revision.
    pub(crate) shown: &'static [&'static str],
    /// The name of the picture's lane for the tools.
    pub(crate) resource: Option<&'static str>,
}

impl Plan {
    fn new(function: &'static str, calls: Calls, aims: &'static [Aim]) -> Plan {
        Plan { function, calls, withheld: RECIPES, aims, subject: "", shown: &[], resource: None }
    }
}

/// What is wrong at the end of a run.
pub(crate) struct Flaw {
    pub(crate) sentence: String,
    pub(crate) client: Option<Client>,
    /// The key whose last change helps to explain it.
    pub(crate) key: Option<String>,
}

impl Flaw {
    fn of(client: Option<Client>, key: &str, sentence: String) -> Result<(), Flaw> {
        Err(Flaw { sentence, client, key: Some(key.to_owned()) })
    }
}

/// How each client calls the function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    /// In rounds. After a crash, it repeats the interrupted call.
    Repeated,
    /// In rounds. After a crash, it goes on with the next call.
    Abandoned,
    /// Once, and again after a crash.
    Worker,
    /// Once. The call need not return, and a crashed client stays down unless it is restarted.
    Service,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Call {
    pub(crate) client: Client,
    pub(crate) round: usize,
}

impl Call {
    /// It is unique in a run, and stays the same if the call is repeated.
    fn id(self) -> String {
        format!("{}-{}", self.client, self.round + 1)
    }
}

/// A moment at which the exercise itself may write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Start,
    /// A node has just answered a client's read.
    Read,
    /// A client was just paused or cut off.
    Absence,
    End,
}

pub(crate) trait Checker {
    fn plan(&self) -> Plan;

    /// Is called before the run begins.
    fn prepare(&mut self, _schedule: &Schedule) {}

    /// Returns the call's arguments after the etcd client.
    fn begin(&mut self, call: Call) -> Vec<Argument>;

    fn writes(&mut self, _occasion: Occasion) -> Vec<Write> {
        Vec::new()
    }

    /// `value` is the call's result, if that is a boolean.
    fn returned(&mut self, _call: Call, _value: Option<bool>, _store: &Store) -> Check {
        Ok(())
    }

    /// Is called for every revision.
    fn changed(&mut self, _store: &Store) -> Check {
        Ok(())
    }

    fn tool(&mut self, _call: Call, _tool: Tool) -> Check<ToolResult> {
        Err(NO_SUCH_TOOL.to_owned())
    }

    fn tool_ended(&mut self, _client: Client) {}

    /// The state of [`Plan::resource`] in a few short lines.
    fn resource(&self) -> Vec<String> {
        Vec::new()
    }

    fn cached(&mut self, _client: Client, _change: CacheChange) {}

    fn watches(&mut self, _client: Client) {}

    /// Whether some requests are slow, for exercises in which no pause can open a gap.
    fn has_slow_requests(&self) -> bool {
        false
    }

    /// A fault other than its own crash has hit this client, or the nodes.
    fn disturbed(&mut self, _client: Client) {}

    fn crashed(&mut self, _client: Client) {}

    /// A restarted service has had the time for a few requests, or a client asks for a deletion.
    fn settled(&mut self, _client: Client) {}

    /// Is called when all faults have ended, and the clients have had time to recover.
    fn finish(&self, _store: &Store) -> Result<(), Flaw> {
        Ok(())
    }
}

pub(crate) fn new(exercise: &Exercise) -> Box<dyn Checker> {
    match exercise.checker {
        Kind::Counter => Box::<counter::Counter>::default(),
        Kind::Transfer => Box::new(transfer::Bank::new()),
        Kind::Registration => Box::<registration::Registry>::default(),
        Kind::Lock => Box::<lock::Lock>::default(),
        Kind::Fencing => Box::<fencing::Disk>::default(),
        Kind::Cache => Box::<cache::Caches>::default(),
        Kind::Queue => Box::new(queue::Queue::new(exercise.faults.contains(&Fault::ClientCrashes))),
    }
}
