//! The runs for those demands of an exercise that one or two faults at fixed places do not test.
//!
//! `tests/browser/solutions` has wrong solutions that name the run in which they fail.

use coracle_lessons::exercise::{Checker, Fault};

use crate::Millis;
use crate::sandbox::Client;
use crate::schedule::{Aim, Effect, Loss, Outage, Rival, Strike};

/// How often a client finds that another one has written first.
pub(crate) const CONFLICTS: usize = 10;
/// It is longer than a timeout that a student would choose.
const LONG_WORK: Millis = 15_000;

const FIRST: Client = Client(0);
const SECOND: Client = Client(1);
const CRASH: Effect = Effect::Outage(Outage::ClientCrash);
const RESTART: Effect = Effect::Outage(Outage::Restart);
const PAUSE: Effect = Effect::Outage(Outage::Pause);

pub(crate) struct Script {
    /// It runs only if the exercise names all these faults.
    pub(crate) needs: &'static [Fault],
    pub(crate) clients: usize,
    pub(crate) rival: Option<Rival>,
    pub(crate) strikes: Vec<Strike>,
}

fn script(needs: &'static [Fault], strikes: impl IntoIterator<Item = Strike>) -> Script {
    Script { needs, clients: 2, rival: None, strikes: strikes.into_iter().collect() }
}

fn at_write(client: Client, nth: usize, effect: Effect) -> Strike {
    Strike { aim: Aim::WriteOf { client, nth }, effect }
}

fn at_first_writes(count: usize, effect: Effect) -> impl Iterator<Item = Strike> {
    (1..=count).map(move |nth| at_write(FIRST, nth, effect))
}

fn pause_before(client: Client, nth: usize) -> Strike {
    Strike { aim: Aim::BeforeWriteOf { client, nth }, effect: PAUSE }
}

/// A call does not give up after conflicts.
fn conflicts() -> Script {
    Script { rival: Some(Rival::BeforeWrites), ..script(&[Fault::Conflicts], []) }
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
    let lost_answer = at_write(FIRST, 1, Effect::Connection(Loss::Answer));
    vec![
        conflicts(),
        // A call does not give up after errors.
        script(&[Fault::LostAnswers], at_first_writes(10, Effect::Connection(Loss::Request))),
        // The marker of a call outlasts the call, which a crash can still repeat.
        script(&[Fault::ClientCrashes], [at_write(FIRST, 2, CRASH)]),
        script(
            &[Fault::LostAnswers, Fault::ClientCrashes],
            [lost_answer, at_write(FIRST, 2, CRASH)],
        ),
    ]
}

fn transfer() -> Vec<Script> {
    vec![
        conflicts(),
        // A lock does not replace the comparison, because its lease can end before the write.
        script(&[Fault::Pauses], [pause_before(FIRST, 2)]),
        script(&[Fault::Pauses], [pause_before(FIRST, 3)]),
    ]
}

fn registration() -> Vec<Script> {
    let restart = at_write(FIRST, 1, RESTART);
    vec![
        // A service takes over the key that its former process has left.
        script(&[Fault::Restarts], [restart]),
        // The key that it has taken over also has a lease, and also returns after a loss.
        script(&[Fault::Restarts, Fault::ClientCrashes], [restart, at_write(FIRST, 2, CRASH)]),
        script(&[Fault::Restarts, Fault::Pauses], [restart, at_write(FIRST, 2, PAUSE)]),
        // It registers again after every loss.
        script(&[Fault::Pauses], at_first_writes(5, PAUSE)),
        // It keeps its key also if that is not the first thing that it writes.
        script(&[Fault::Restarts], [at_write(FIRST, 2, RESTART)]),
    ]
}

fn lock() -> Vec<Script> {
    let long_work = Strike { aim: Aim::Tool(1), effect: Effect::Lasts(LONG_WORK) };
    let slow_release = Strike { aim: Aim::WriteAfterTool, effect: Effect::Slow };
    let next_work = Strike { aim: Aim::Tool(2), effect: Effect::Lasts(2_000) };
    vec![
        // A client waits for as long as the holder works.
        script(&[], [long_work]),
        // The crash of a waiting client does not let the one behind it in.
        Script {
            clients: 3,
            ..script(&[Fault::ClientCrashes], [long_work, at_write(SECOND, 1, CRASH)])
        },
        // A client releases only its own lock.
        Script { clients: 3, ..script(&[], [slow_release, next_work]) },
    ]
}

fn fencing() -> Vec<Script> {
    let pauses = [Strike { aim: Aim::BeforeDiskWriteOf(FIRST), effect: PAUSE }; CONFLICTS];
    let needs = &[Fault::Conflicts, Fault::Pauses];
    let after_write = Strike { aim: Aim::Tool(2), effect: Effect::NoticedPause };
    vec![
        // A call does not give up after the disk has refused it.
        Script { rival: Some(Rival::InPauses), ..script(needs, pauses) },
        // It does not repeat a write that the disk has accepted, although its lock is lost.
        script(&[Fault::Pauses], [after_write]),
    ]
}

/// The cache recovers from every compaction.
fn cache() -> Vec<Script> {
    let compaction = Strike { aim: Aim::ReadOf(FIRST), effect: Effect::Outage(Outage::Compaction) };
    vec![script(&[Fault::Compactions], [compaction; 3])]
}

fn queue() -> Vec<Script> {
    vec![
        // A worker survives the error of a claim whose lease has expired. If only one were paused,
        // the other would leave no job to claim.
        script(&[Fault::Pauses], [pause_before(FIRST, 1), pause_before(SECOND, 1)]),
        // It gets a new lease after it has lost one.
        script(&[Fault::Pauses], [Strike { aim: Aim::WriteAfterTool, effect: PAUSE }; 2]),
        // A crash between the result and the deletion of its job stores no second result.
        script(&[Fault::ClientCrashes], [at_write(FIRST, 2, CRASH)]),
        // A job that was finished since the list is not claimed.
        script(&[], [at_write(SECOND, 1, Effect::Slow)]),
        // A claim holds for as long as its job runs.
        script(&[], [Strike { aim: Aim::Tool(1), effect: Effect::Lasts(LONG_WORK) }]),
    ]
}
