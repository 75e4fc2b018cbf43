//! Scripted runs for requirements that the generated one- and two-fault schedules do not test.
//!
//! `tests/browser/solutions` has incorrect solutions, each annotated with the run in which it must
//! fail.

use coracle_lessons::exercise::{Checker, Fault};

use crate::Millis;
use crate::sandbox::Client;
use crate::schedule::{ConnectionLoss, ContentionTiming, FaultEffect, Injection, Outage, Trigger};

/// How many times in a row a client loses a race with another client's write.
pub(crate) const CONSECUTIVE_CONFLICTS: usize = 10;
/// A work duration that exceeds any timeout that a student is likely to choose.
const LONG_WORK_DURATION: Millis = 15_000;

const FIRST_CLIENT: Client = Client(0);
const SECOND_CLIENT: Client = Client(1);
const CRASH: FaultEffect = FaultEffect::Outage(Outage::ClientCrash);
const RESTART: FaultEffect = FaultEffect::Outage(Outage::Restart);
const PAUSE: FaultEffect = FaultEffect::Outage(Outage::Pause);

pub(crate) struct Script {
    /// The script runs only if the exercise lists all of these faults.
    pub(crate) required_faults: &'static [Fault],
    pub(crate) clients: usize,
    pub(crate) contention: Option<ContentionTiming>,
    pub(crate) injections: Vec<Injection>,
}

fn script(
    required_faults: &'static [Fault],
    injections: impl IntoIterator<Item = Injection>,
) -> Script {
    Script {
        required_faults,
        clients: 2,
        contention: None,
        injections: injections.into_iter().collect(),
    }
}

fn inject_at_write(client: Client, nth: usize, effect: FaultEffect) -> Injection {
    Injection { trigger: Trigger::WriteOf { client, nth }, effect }
}

fn inject_at_first_writes(count: usize, effect: FaultEffect) -> impl Iterator<Item = Injection> {
    (1..=count).map(move |nth| inject_at_write(FIRST_CLIENT, nth, effect))
}

fn pause_before_write(client: Client, nth: usize) -> Injection {
    Injection { trigger: Trigger::BeforeWriteOf { client, nth }, effect: PAUSE }
}

/// Tests that a call keeps retrying after conflicts.
fn conflict_script() -> Script {
    Script { contention: Some(ContentionTiming::BeforeWrites), ..script(&[Fault::Conflicts], []) }
}

pub(crate) fn scripts(checker: Checker) -> Vec<Script> {
    match checker {
        Checker::Counter => counter_scripts(),
        Checker::Transfer => transfer_scripts(),
        Checker::Registration => registration_scripts(),
        Checker::Lock => lock_scripts(),
        Checker::Fencing => fencing_scripts(),
        Checker::Cache => cache_scripts(),
        Checker::Queue => queue_scripts(),
    }
}

fn counter_scripts() -> Vec<Script> {
    let lost_response =
        inject_at_write(FIRST_CLIENT, 1, FaultEffect::Connection(ConnectionLoss::Response));
    vec![
        conflict_script(),
        // A call must keep retrying after errors.
        script(
            &[Fault::LostAnswers],
            inject_at_first_writes(10, FaultEffect::Connection(ConnectionLoss::Request)),
        ),
        // A call's idempotency key must not be deleted when the call ends, because the call may be
        // retried after a crash.
        script(&[Fault::ClientCrashes], [inject_at_write(FIRST_CLIENT, 2, CRASH)]),
        script(
            &[Fault::LostAnswers, Fault::ClientCrashes],
            [lost_response, inject_at_write(FIRST_CLIENT, 2, CRASH)],
        ),
    ]
}

fn transfer_scripts() -> Vec<Script> {
    vec![
        conflict_script(),
        // A lock is no substitute for a transaction's compare, because the lock's lease can expire
        // before the write.
        script(&[Fault::Pauses], [pause_before_write(FIRST_CLIENT, 2)]),
        script(&[Fault::Pauses], [pause_before_write(FIRST_CLIENT, 3)]),
    ]
}

fn registration_scripts() -> Vec<Script> {
    let restart = inject_at_write(FIRST_CLIENT, 1, RESTART);
    vec![
        // A restarted service must take over the key that its previous process left behind.
        script(&[Fault::Restarts], [restart]),
        // The key that the service took over must also have a lease, and be restored if it is lost.
        script(
            &[Fault::Restarts, Fault::ClientCrashes],
            [restart, inject_at_write(FIRST_CLIENT, 2, CRASH)],
        ),
        script(
            &[Fault::Restarts, Fault::Pauses],
            [restart, inject_at_write(FIRST_CLIENT, 2, PAUSE)],
        ),
        // The service must register again every time it loses its key.
        script(&[Fault::Pauses], inject_at_first_writes(5, PAUSE)),
        // The service must keep its key across a restart, even if creating the key is not its first
        // write.
        script(&[Fault::Restarts], [inject_at_write(FIRST_CLIENT, 2, RESTART)]),
    ]
}

fn lock_scripts() -> Vec<Script> {
    let long_work = Injection {
        trigger: Trigger::Tool(1),
        effect: FaultEffect::WorkDuration(LONG_WORK_DURATION),
    };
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
            ..script(&[Fault::ClientCrashes], [long_work, inject_at_write(SECOND_CLIENT, 1, CRASH)])
        },
        // A client must release only its own lock.
        Script { clients: 3, ..script(&[], [slow_release, next_work]) },
    ]
}

fn fencing_scripts() -> Vec<Script> {
    let pauses = [Injection { trigger: Trigger::BeforeDiskWriteOf(FIRST_CLIENT), effect: PAUSE };
        CONSECUTIVE_CONFLICTS];
    let required_faults = &[Fault::Conflicts, Fault::Pauses];
    let after_write = Injection { trigger: Trigger::Tool(2), effect: FaultEffect::DetectablePause };
    vec![
        // A call must retry after the disk has rejected it.
        Script {
            contention: Some(ContentionTiming::DuringPauses),
            ..script(required_faults, pauses)
        },
        // A call must not retry a write that the disk accepted, even though its lock is lost.
        script(&[Fault::Pauses], [after_write]),
    ]
}

/// Tests that the cache recovers from every compaction.
fn cache_scripts() -> Vec<Script> {
    let compaction = Injection {
        trigger: Trigger::ReadOf(FIRST_CLIENT),
        effect: FaultEffect::Outage(Outage::Compaction),
    };
    vec![script(&[Fault::Compactions], [compaction; 3])]
}

fn queue_scripts() -> Vec<Script> {
    vec![
        // A worker must handle the error from claiming a job with an expired lease. Both workers
        // are paused, because otherwise the running one would finish all jobs first.
        script(
            &[Fault::Pauses],
            [pause_before_write(FIRST_CLIENT, 1), pause_before_write(SECOND_CLIENT, 1)],
        ),
        // A worker must get a new lease after losing one.
        script(
            &[Fault::Pauses],
            [Injection { trigger: Trigger::WriteAfterTool, effect: PAUSE }; 2],
        ),
        // A crash between storing a result and deleting its job must not cause a second result.
        script(&[Fault::ClientCrashes], [inject_at_write(FIRST_CLIENT, 2, CRASH)]),
        // A worker must not claim a job that another worker has finished since the jobs were
        // listed.
        script(&[], [inject_at_write(SECOND_CLIENT, 1, FaultEffect::SlowRequest)]),
        // A worker must keep its claim on a job for as long as the job runs.
        script(
            &[],
            [Injection {
                trigger: Trigger::Tool(1),
                effect: FaultEffect::WorkDuration(LONG_WORK_DURATION),
            }],
        ),
    ]
}
