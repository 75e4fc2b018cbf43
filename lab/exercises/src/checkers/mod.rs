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
/// The result of calling a helper that the exercise provides, such as `work`: the value returned to
/// the student's code, or the message of the error thrown.
pub(crate) type ToolResult = Result<String, String>;

/// The client library's high-level concurrency helpers, which would make most exercises trivial.
const RECIPES: &[&str] = &["lock", "withLock", "elect", "transact", "mirror"];
const NO_SUCH_TOOL_ERROR: &str = "The code uses a function that this exercise does not provide.";

pub(crate) struct Plan {
    /// The name under which the code exports its function.
    pub(crate) function: &'static str,
    pub(crate) call_mode: CallMode,
    /// The client methods that are disabled, and throw an error if called.
    pub(crate) disabled_methods: &'static [&'static str],
    /// The points at which faults are injected, ordered by how likely they are to expose a bug.
    pub(crate) triggers: &'static [Trigger],
    /// The key or prefix that the exercise operates on, or an empty string.
    pub(crate) main_key: &'static str,
    /// The keys whose values the diagram shows at every revision.
    pub(crate) shown_keys: &'static [&'static str],
    /// The name of the diagram's lane for tool calls.
    pub(crate) resource: Option<&'static str>,
}

impl Plan {
    fn new(function: &'static str, call_mode: CallMode, triggers: &'static [Trigger]) -> Plan {
        Plan {
            function,
            call_mode,
            disabled_methods: RECIPES,
            triggers,
            main_key: "",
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

/// How each client calls the student's function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallMode {
    /// The function is called once per round. After a crash, the client retries the interrupted
    /// call.
    RetriedAfterCrash,
    /// The function is called once per round. After a crash, the client continues with the next
    /// call.
    SkippedAfterCrash,
    /// The function is called once, and called again after a crash.
    Worker,
    /// The function is called once and need not return. A crashed client stays down unless it is
    /// restarted.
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
        Err(NO_SUCH_TOOL_ERROR.to_owned())
    }

    fn on_tool_end(&mut self, _client: Client) {}

    /// Describes the state of [`Plan::resource`] in a few short lines, for the diagram.
    fn resource_state(&self) -> Vec<String> {
        Vec::new()
    }

    fn on_cache_change(&mut self, _client: Client, _change: CacheChange) {}

    fn on_watch(&mut self, _client: Client) {}

    /// Whether to delay some requests. This exposes races in exercises that do not allow pauses.
    fn has_slow_requests(&self) -> bool {
        false
    }

    /// Called when a fault affects this client or the whole cluster. The client's own crash calls
    /// `on_crash` instead.
    fn on_fault(&mut self, _client: Client) {}

    fn on_crash(&mut self, _client: Client) {}

    /// Ends a restarted service's grace period. Called once the service has had time for a few
    /// requests, or when a client requests a deletion.
    fn on_grace_period_end(&mut self, _client: Client) {}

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
