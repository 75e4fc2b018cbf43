//! One checker per kind of exercise. Each defines how the student's function is called, and which
//! invariants must hold.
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
use crate::schedule::{Schedule, Trigger};
use crate::store::{ExerciseWrite, StoreState};

/// The result of a check. The error describes the violated invariant.
pub(crate) type Check<T = ()> = Result<T, String>;
/// What a tool call returns to the student's code, or the message of the error that it throws.
pub(crate) type ToolResult = Result<String, String>;

/// The client library's recipes, which would solve most exercises outright.
const RECIPES: &[&str] = &["lock", "elect", "transact", "mirror"];
const NO_SUCH_TOOL: &str = "The code uses a function that this exercise does not provide.";

pub(crate) struct Plan {
    /// The name under which the code exports its function.
    pub(crate) function: &'static str,
    pub(crate) calls: CallMode,
    /// The client methods that are disabled, and throw an error if called.
    pub(crate) withheld_methods: &'static [&'static str],
    /// The points at which outages are injected, those most likely to expose a bug first.
    pub(crate) triggers: &'static [Trigger],
    /// The key or prefix that the exercise is about, or an empty string.
    pub(crate) subject: &'static str,
    /// The keys whose values the diagram shows at every revision.
    pub(crate) shown_keys: &'static [&'static str],
    /// The name of the diagram's lane for tool calls.
    pub(crate) resource: Option<&'static str>,
}

impl Plan {
    fn new(function: &'static str, calls: CallMode, triggers: &'static [Trigger]) -> Plan {
        Plan {
            function,
            calls,
            withheld_methods: RECIPES,
            triggers,
            subject: "",
            shown_keys: &[],
            resource: None,
        }
    }
}

/// An invariant that is violated at the end of a run.
pub(crate) struct Violation {
    pub(crate) message: String,
    pub(crate) client: Option<Client>,
    /// The key whose last change helps to explain the violation.
    pub(crate) key: Option<String>,
}

impl Violation {
    fn at_key(client: Option<Client>, key: &str, message: String) -> Result<(), Violation> {
        Err(Violation { message, client, key: Some(key.to_owned()) })
    }
}

/// How each client calls the function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallMode {
    /// Once per round. After a crash, the client retries the interrupted call.
    RetriedAfterCrash,
    /// Once per round. After a crash, the client continues with the next call.
    SkippedAfterCrash,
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
    /// The call's ID. It is unique within a run, and stays the same if the call is retried.
    fn id(self) -> String {
        format!("{}-{}", self.client, self.round + 1)
    }
}

/// A point in a run at which the exercise itself may write to the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WritePoint {
    Start,
    /// A node has just responded to a client's read.
    AfterRead,
    /// A client was just paused or isolated.
    ClientUnavailable,
    End,
}

pub(crate) trait Checker {
    fn plan(&self) -> Plan;

    /// Called before the run starts.
    fn prepare(&mut self, _schedule: &Schedule) {}

    /// Called when a call starts. Returns the arguments that follow the etcd client.
    fn begin_call(&mut self, call: Call) -> Vec<Argument>;

    fn writes_at(&mut self, _occasion: WritePoint) -> Vec<ExerciseWrite> {
        Vec::new()
    }

    /// Called when a call returns. `value` is its result, if that is a boolean.
    fn on_return(&mut self, _call: Call, _value: Option<bool>, _store: &StoreState) -> Check {
        Ok(())
    }

    /// Called for every new revision.
    fn on_revision(&mut self, _store: &StoreState) -> Check {
        Ok(())
    }

    fn call_tool(&mut self, _call: Call, _tool: Tool) -> Check<ToolResult> {
        Err(NO_SUCH_TOOL.to_owned())
    }

    fn on_tool_end(&mut self, _client: Client) {}

    /// The state of [`Plan::resource`] in a few short lines.
    fn resource_state(&self) -> Vec<String> {
        Vec::new()
    }

    fn on_cache_change(&mut self, _client: Client, _change: CacheChange) {}

    fn on_watch(&mut self, _client: Client) {}

    /// Whether to delay some requests. This exposes races in exercises that do not allow pauses.
    fn has_slow_requests(&self) -> bool {
        false
    }

    /// Called when a fault other than its own crash hits this client or the cluster.
    fn on_fault(&mut self, _client: Client) {}

    fn on_crash(&mut self, _client: Client) {}

    /// Called when a restarted service has had time for a few requests, or a client requests a
    /// deletion.
    fn on_settled(&mut self, _client: Client) {}

    /// Called when all faults have ended, and the clients have had time to recover.
    fn check_final_state(&self, _store: &StoreState) -> Result<(), Violation> {
        Ok(())
    }
}

pub(crate) fn new(exercise: &Exercise) -> Box<dyn Checker> {
    match exercise.checker {
        Kind::Counter => Box::<counter::CounterChecker>::default(),
        Kind::Transfer => Box::new(transfer::TransferChecker::new()),
        Kind::Registration => Box::<registration::RegistrationChecker>::default(),
        Kind::Lock => Box::<lock::LockChecker>::default(),
        Kind::Fencing => Box::<fencing::FencedDisk>::default(),
        Kind::Cache => Box::<cache::CacheChecker>::default(),
        Kind::Queue => {
            Box::new(queue::QueueChecker::new(exercise.faults.contains(&Fault::ClientCrashes)))
        }
    }
}
