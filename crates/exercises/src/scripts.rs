//! Scripted runs for the requirements of an exercise that the generated schedules, with one or two
//! faults each, do not test.
//!
//! `tests/browser/solutions` has wrong solutions that name the run in which they fail.

use coracle_lessons::exercise::{Checker, Fault};

use crate::Millis;
use crate::sandbox::Client;
use crate::schedule::{ConnectionLoss, FaultEffect, Injection, Outage, RivalTiming, Trigger};

/// How many times in a row a client loses a race with another client's write.
pub(crate) const CONFLICTS: usize = 10;
/// A work duration that exceeds any timeout that a student is likely to choose.
const LONG_WORK: Millis = 15_000;

const FIRST_CLIENT: Client = Client(0);
const SECOND_CLIENT: Client = Client(1);
const CRASH: FaultEffect = FaultEffect::Outage(Outage::ClientCrash);
const RESTART: FaultEffect = FaultEffect::Outage(Outage::Restart);
const PAUSE: FaultEffect = FaultEffect::Outage(Outage::Pause);

pub(crate) struct Script {
    /// The script runs only if the exercise lists all of these faults.
    pub(crate) required_faults: &'static [Fault],
    pub(crate) clients: usize,
    pub(crate) rival: Option<RivalTiming>,
    pub(crate) injections: Vec<Injection>,
}

fn script(
    required_faults: &'static [Fault],
    injections: impl IntoIterator<Item = Injection>,
) -> Script {
    Script {
        required_faults,
        clients: 2,
        rival: None,
        injections: injections.into_iter().collect(),
    }
}

fn at_write(client: Client, nth: usize, effect: FaultEffect) -> Injection {
    Injection { trigger: Trigger::WriteOf { client, nth }, effect }
}

fn at_first_writes(count: usize, effect: FaultEffect) -> impl Iterator<Item = Injection> {
    (1..=count).map(move |nth| at_write(FIRST_CLIENT, nth, effect))
}

fn pause_before(client: Client, nth: usize) -> Injection {
    Injection { trigger: Trigger::BeforeWriteOf { client, nth }, effect: PAUSE }
}

/// Tests that a call keeps retrying after conflicts.
fn conflicts() -> Script {
    Script { rival: Some(RivalTiming::BeforeWrites), ..script(&[Fault::Conflicts], []) }
}

pub(crate) fn scripts(checker: Checker) -> Vec<Script> {
    match checker {
        Checker::Counter => counter(),
        Checker::Transfer => transfer(),
        Checker::Registration => registration(),
        Checker::Lock => lock(),
        Checker::Fencing => fencing(),
        Checker::Cache => cache(),
        Checker::Queue => queue(),
    }
}

fn counter() -> Vec<Script> {
    let lost_response =
        at_write(FIRST_CLIENT, 1, FaultEffect::Connection(ConnectionLoss::Response));
    vec![
        conflicts(),
        // A call must keep retrying after errors.
        script(
            &[Fault::LostAnswers],
            at_first_writes(10, FaultEffect::Connection(ConnectionLoss::Request)),
        ),
        // A call's idempotency marker must outlive the call, which may be retried after a crash.
        script(&[Fault::ClientCrashes], [at_write(FIRST_CLIENT, 2, CRASH)]),
        script(
            &[Fault::LostAnswers, Fault::ClientCrashes],
            [lost_response, at_write(FIRST_CLIENT, 2, CRASH)],
        ),
    ]
}

fn transfer() -> Vec<Script> {
    vec![
        conflicts(),
        // A lock cannot replace the comparison, because its lease can expire before the write.
        script(&[Fault::Pauses], [pause_before(FIRST_CLIENT, 2)]),
        script(&[Fault::Pauses], [pause_before(FIRST_CLIENT, 3)]),
    ]
}

fn registration() -> Vec<Script> {
    let restart = at_write(FIRST_CLIENT, 1, RESTART);
    vec![
        // A restarted service must take over the key that its previous process left behind.
        script(&[Fault::Restarts], [restart]),
        // The key that the service took over must also have a lease, and be restored if it is lost.
        script(
            &[Fault::Restarts, Fault::ClientCrashes],
            [restart, at_write(FIRST_CLIENT, 2, CRASH)],
        ),
        script(&[Fault::Restarts, Fault::Pauses], [restart, at_write(FIRST_CLIENT, 2, PAUSE)]),
        // The service must register again every time it loses its key.
        script(&[Fault::Pauses], at_first_writes(5, PAUSE)),
        // The service must keep its key even if the key is not its first write.
        script(&[Fault::Restarts], [at_write(FIRST_CLIENT, 2, RESTART)]),
    ]
}

fn lock() -> Vec<Script> {
    let long_work =
        Injection { trigger: Trigger::Tool(1), effect: FaultEffect::WorkDuration(LONG_WORK) };
    let slow_release =
        Injection { trigger: Trigger::WriteAfterTool, effect: FaultEffect::SlowRequest };
    let next_work =
        Injection { trigger: Trigger::Tool(2), effect: FaultEffect::WorkDuration(2_000) };
    vec![
        // A client must wait for as long as the lock holder works.
        script(&[], [long_work]),
        // The crash of a waiting client must not give the lock to the next client in the queue.
        Script {
            clients: 3,
            ..script(&[Fault::ClientCrashes], [long_work, at_write(SECOND_CLIENT, 1, CRASH)])
        },
        // A client must release only its own lock.
        Script { clients: 3, ..script(&[], [slow_release, next_work]) },
    ]
}

fn fencing() -> Vec<Script> {
    let pauses =
        [Injection { trigger: Trigger::BeforeDiskWriteOf(FIRST_CLIENT), effect: PAUSE }; CONFLICTS];
    let required_faults = &[Fault::Conflicts, Fault::Pauses];
    let after_write = Injection { trigger: Trigger::Tool(2), effect: FaultEffect::NoticedPause };
    vec![
        // A call must retry after the disk has rejected it.
        Script { rival: Some(RivalTiming::InPauses), ..script(required_faults, pauses) },
        // A call must not retry a write that the disk accepted, even though its lock is lost.
        script(&[Fault::Pauses], [after_write]),
    ]
}

/// Tests that the cache recovers from every compaction.
fn cache() -> Vec<Script> {
    let compaction = Injection {
        trigger: Trigger::ReadOf(FIRST_CLIENT),
        effect: FaultEffect::Outage(Outage::Compaction),
    };
    vec![script(&[Fault::Compactions], [compaction; 3])]
}

fn queue() -> Vec<Script> {
    vec![
        // A worker must survive the error from claiming a job with an expired lease. Both workers
        // are paused, because otherwise the running one would leave no job to claim.
        script(&[Fault::Pauses], [pause_before(FIRST_CLIENT, 1), pause_before(SECOND_CLIENT, 1)]),
        // A worker must get a new lease after losing one.
        script(
            &[Fault::Pauses],
            [Injection { trigger: Trigger::WriteAfterTool, effect: PAUSE }; 2],
        ),
        // A crash between storing a result and deleting its job must not cause a second result.
        script(&[Fault::ClientCrashes], [at_write(FIRST_CLIENT, 2, CRASH)]),
        // A job that was finished since the worker listed the jobs must not be claimed.
        script(&[], [at_write(SECOND_CLIENT, 1, FaultEffect::SlowRequest)]),
        // A claim must last for as long as its job runs.
        script(
            &[],
            [Injection { trigger: Trigger::Tool(1), effect: FaultEffect::WorkDuration(LONG_WORK) }],
        ),
    ]
}
