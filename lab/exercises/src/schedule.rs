//! Fault schedules: the clients and faults of each run, ordered from fewest faults to most.
//!
//! Faults at random times would miss the few milliseconds between two requests, so each fault is
//! triggered by a specific request. The list is fixed, so that a verdict does not depend on the
//! machine's speed.

use coracle_core::platform::SplitMix64;
use coracle_lessons::exercise::{Exercise, Fault, TEST_RUNS};

use crate::Millis;
use crate::sandbox::Client;
use crate::scripts::{Script, scripts};

/// The first schedule numbers of each group: single faults, double faults, and scripted runs.
const FIRST_SINGLE_FAULT: u32 = 4;
const FIRST_DOUBLE_FAULT: u32 = 24;
const FIRST_SCRIPT: u32 = 30;

pub(crate) struct Schedule {
    pub(crate) number: u32,
    pub(crate) clients: usize,
    /// How many times each client calls the function, in exercises that call it repeatedly.
    pub(crate) rounds: usize,
    /// Whether the first `work()` call or job takes longer than a lease's TTL.
    pub(crate) has_long_work: bool,
    /// Whether the clients start one after the other, so that a script can rely on their order.
    pub(crate) is_staggered: bool,
    pub(crate) contention: Option<ContentionTiming>,
    /// The faults that have not been injected yet.
    pub(crate) injections: Vec<Injection>,
}

/// When the otherwise idle second client calls the student's function, to conflict with the first
/// client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentionTiming {
    BeforeWrites,
    DuringPauses,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Injection {
    pub(crate) trigger: Trigger,
    pub(crate) effect: FaultEffect,
}

/// The call at which a fault is injected. Calls are counted across all clients from 1, excluding
/// keep-alives and probes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    Request(usize),
    Write(usize),
    Tool(usize),
    /// The first write, to etcd or the disk, of a client that has made a tool call. A pause starts
    /// just before this write is sent, and so after any check that the code has made.
    WriteAfterTool,
    /// The `nth` write of one client.
    WriteOf {
        client: Client,
        nth: usize,
    },
    /// Pauses the client just before its `nth` write is sent.
    BeforeWriteOf {
        client: Client,
        nth: usize,
    },
    /// Pauses the client just before its next write to the disk.
    BeforeDiskWriteOf(Client),
    /// The client's next read.
    ReadOf(Client),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultEffect {
    Connection(ConnectionLoss),
    Outage(Outage),
    /// A pause that ends before the tool call returns, so that the code can detect that its lease
    /// has expired.
    DetectablePause,
    /// The request is slow to reach its node. This does not count as a fault.
    SlowRequest,
    /// The `work()` or job takes this long. This does not count as a fault.
    WorkDuration(Millis),
}

/// What is lost or delayed when the connection of a write breaks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionLoss {
    Response,
    Request,
    /// The request arrives after its client has seen the error.
    Delay,
}

/// An outage of a client or node. It starts when a node responds to the triggering request, or when
/// the triggering tool call starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    ClientCrash,
    /// A crash followed by a restart before the client's lease expires. Unlike `ClientCrash`, it
    /// also restarts services.
    Restart,
    Pause,
    ClientIsolation,
    Compaction,
    LeaderCrash,
    LeaderIsolation,
}

fn fault_effects(fault: &Fault) -> Vec<FaultEffect> {
    match fault {
        Fault::LostAnswers => {
            [ConnectionLoss::Response, ConnectionLoss::Request, ConnectionLoss::Delay]
                .map(FaultEffect::Connection)
                .into()
        }
        Fault::Partitions => {
            [Outage::ClientIsolation, Outage::LeaderIsolation].map(FaultEffect::Outage).into()
        }
        Fault::ClientCrashes => vec![FaultEffect::Outage(Outage::ClientCrash)],
        Fault::Pauses => vec![FaultEffect::Outage(Outage::Pause)],
        Fault::NodeCrashes => vec![FaultEffect::Outage(Outage::LeaderCrash)],
        Fault::Compactions => vec![FaultEffect::Outage(Outage::Compaction)],
        // Only scripted schedules inject these faults.
        Fault::Conflicts | Fault::Restarts => Vec::new(),
    }
}

impl Schedule {
    /// Builds schedule `number`. `triggers` are the points at which outages are injected, those
    /// most likely to expose a bug first.
    pub(crate) fn new(number: u32, exercise: &Exercise, triggers: &[Trigger]) -> Schedule {
        let is_named =
            |script: &Script| script.required_faults.iter().all(|it| exercise.faults.contains(it));
        let mut scripts = scripts(exercise.checker).into_iter().filter(is_named);
        let script = number.checked_sub(FIRST_SCRIPT).and_then(|nth| scripts.nth(nth as usize));
        let Some(Script { clients, contention, injections, .. }) = script else {
            return Schedule::generate(number, &exercise.faults, triggers);
        };
        assert!(number < TEST_RUNS, "a test has room for all scripts");
        let has_long_work = false;
        Schedule {
            number,
            clients,
            rounds: 1,
            has_long_work,
            is_staggered: true,
            contention,
            injections,
        }
    }

    fn generate(number: u32, faults: &[Fault], triggers: &[Trigger]) -> Schedule {
        let effects: Vec<FaultEffect> = faults.iter().flat_map(fault_effects).collect();
        let kinds = effects.len();
        // Try every effect at one trigger before moving to the next trigger.
        let injection = |index: usize| {
            let effect = effects[index % kinds];
            let trigger_index = index / kinds % triggers.len();
            match effect {
                FaultEffect::Connection(_) => {
                    Injection { trigger: Trigger::Write(trigger_index + 1), effect }
                }
                _ => Injection { trigger: triggers[trigger_index], effect },
            }
        };
        let mut random = SplitMix64(number.into());
        let indexes = match number {
            _ if kinds == 0 => Vec::new(),
            0..FIRST_SINGLE_FAULT => Vec::new(),
            FIRST_SINGLE_FAULT..FIRST_DOUBLE_FAULT => vec![(number - FIRST_SINGLE_FAULT) as usize],
            FIRST_DOUBLE_FAULT..FIRST_SCRIPT => {
                let first = (number - FIRST_DOUBLE_FAULT) as usize;
                vec![first, first + kinds]
            }
            _ => (0..=random.next_below(3)).map(|_| random.next_below(1 << 16) as usize).collect(),
        };
        // A small run is easier to read, so each trigger is first tried with only two calls.
        let is_large = match indexes.first() {
            Some(index) => index / kinds / triggers.len() % 2 == 1,
            None => number > 1,
        };
        Schedule {
            number,
            clients: if is_large { 3 } else { 2 },
            rounds: if is_large { 2 } else { 1 },
            has_long_work: number == 1 || number >= FIRST_SCRIPT && random.chance(10),
            is_staggered: false,
            contention: None,
            injections: indexes.into_iter().map(injection).collect(),
        }
    }

    /// Removes this fault from the schedule, and returns whether it was scheduled.
    pub(crate) fn remove(&mut self, injection: Injection) -> bool {
        let index = self.injections.iter().position(|planned| *planned == injection);
        index.map(|index| self.injections.remove(index)).is_some()
    }

    /// Removes the first fault with one of these triggers, and returns its effect.
    pub(crate) fn take_triggered(&mut self, triggers: &[Trigger]) -> Option<FaultEffect> {
        let index =
            self.injections.iter().position(|injection| triggers.contains(&injection.trigger))?;
        Some(self.injections.remove(index).effect)
    }
}
