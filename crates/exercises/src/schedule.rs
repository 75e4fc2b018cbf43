//! The clients and the faults of each run, with the fewest faults first.
//!
//! Faults at random times would miss the few milliseconds between two requests, so each one is
//! aimed at a request. The list is fixed, so that a verdict does not depend on the machine's speed.

use coracle_core::platform::SplitMix64;
use coracle_lessons::exercise::{Exercise, Fault, RUNS};

use crate::Millis;
use crate::sandbox::Client;
use crate::scripts::{Script, scripts};

/// The first schedules with one fault, with two, and with a script.
const FIRST_SINGLE: u32 = 4;
const FIRST_DOUBLE: u32 = 24;
const FIRST_SCRIPT: u32 = 30;

pub(crate) struct Schedule {
    pub(crate) number: u32,
    pub(crate) clients: usize,
    /// How often each client calls the function, if the exercise repeats it.
    pub(crate) rounds: usize,
    /// Whether the first work or job takes longer than a lease lasts.
    pub(crate) has_long_work: bool,
    /// Whether the clients start one after the other, so that a script knows who comes first.
    pub(crate) is_staggered: bool,
    pub(crate) rival: Option<Rival>,
    /// The faults that have not happened yet.
    pub(crate) strikes: Vec<Strike>,
}

/// When the second client makes a call, if it makes none by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rival {
    BeforeWrites,
    InPauses,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strike {
    pub(crate) aim: Aim,
    pub(crate) effect: Effect,
}

/// Counts the calls of all clients from 1, without renewals and probes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aim {
    Request(usize),
    Write(usize),
    Tool(usize),
    /// The first write, to etcd or the disk, of a client that has used a tool. A pause begins
    /// before this write leaves, and so after any check that the code has made.
    WriteAfterTool,
    /// It counts only the writes of this client.
    WriteOf {
        client: Client,
        nth: usize,
    },
    /// A pause begins before that write leaves.
    BeforeWriteOf {
        client: Client,
        nth: usize,
    },
    /// A pause begins before the client's next write to the disk.
    BeforeDiskWriteOf(Client),
    /// The client's next read.
    ReadOf(Client),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Connection(Loss),
    Outage(Outage),
    /// A pause that ends before the tool answers, so the code has noticed the end of its lease.
    NoticedPause,
    /// The request needs long to reach its node. This is no fault.
    Slow,
    /// The work or the job takes this long. This is no fault.
    Lasts(Millis),
}

/// What becomes of a write whose connection breaks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    Answer,
    Request,
    /// The request arrives after its client has seen the error.
    Delay,
}

/// It begins when a node answers the request, or when the call of a tool begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    ClientCrash,
    /// A crash after which even a service starts again, and does so within its lease.
    Restart,
    Pause,
    ClientCut,
    Compaction,
    LeaderCrash,
    LeaderCut,
}

fn effects(fault: &Fault) -> Vec<Effect> {
    match fault {
        Fault::LostAnswers => {
            [Loss::Answer, Loss::Request, Loss::Delay].map(Effect::Connection).into()
        }
        Fault::Partitions => [Outage::ClientCut, Outage::LeaderCut].map(Effect::Outage).into(),
        Fault::ClientCrashes => vec![Effect::Outage(Outage::ClientCrash)],
        Fault::Pauses => vec![Effect::Outage(Outage::Pause)],
        Fault::NodeCrashes => vec![Effect::Outage(Outage::LeaderCrash)],
        Fault::Compactions => vec![Effect::Outage(Outage::Compaction)],
        // Only scripts cause these.
        Fault::Conflicts | Fault::Restarts => Vec::new(),
    }
}

impl Schedule {
    /// `aims` are the places for outages, the most revealing first.
    pub(crate) fn new(number: u32, exercise: &Exercise, aims: &[Aim]) -> Schedule {
        let is_named = |script: &Script| script.needs.iter().all(|it| exercise.faults.contains(it));
        let mut scripts = scripts(exercise.checker).into_iter().filter(is_named);
        let script = number.checked_sub(FIRST_SCRIPT).and_then(|nth| scripts.nth(nth as usize));
        let Some(Script { clients, rival, strikes, .. }) = script else {
            return Schedule::generated(number, &exercise.faults, aims);
        };
        assert!(number < RUNS, "a test has room for all scripts");
        let has_long_work = false;
        Schedule { number, clients, rounds: 1, has_long_work, is_staggered: true, rival, strikes }
    }

    fn generated(number: u32, faults: &[Fault], aims: &[Aim]) -> Schedule {
        let effects: Vec<Effect> = faults.iter().flat_map(effects).collect();
        let kinds = effects.len();
        // Tries all effects at one place before the next place.
        let strike = |index: usize| {
            let effect = effects[index % kinds];
            let place = index / kinds % aims.len();
            match effect {
                Effect::Connection(_) => Strike { aim: Aim::Write(place + 1), effect },
                _ => Strike { aim: aims[place], effect },
            }
        };
        let mut random = SplitMix64(number.into());
        let indexes = match number {
            _ if kinds == 0 => Vec::new(),
            0..FIRST_SINGLE => Vec::new(),
            FIRST_SINGLE..FIRST_DOUBLE => vec![(number - FIRST_SINGLE) as usize],
            FIRST_DOUBLE..FIRST_SCRIPT => {
                let first = (number - FIRST_DOUBLE) as usize;
                vec![first, first + kinds]
            }
            _ => (0..=random.below(3)).map(|_| random.below(1 << 16) as usize).collect(),
        };
        // A small run is easier to read, so each place is first tried with two calls.
        let is_large = match indexes.first() {
            Some(index) => index / kinds / aims.len() % 2 == 1,
            None => number > 1,
        };
        Schedule {
            number,
            clients: if is_large { 3 } else { 2 },
            rounds: if is_large { 2 } else { 1 },
            has_long_work: number == 1 || number >= FIRST_SCRIPT && random.chance(10),
            is_staggered: false,
            rival: None,
            strikes: indexes.into_iter().map(strike).collect(),
        }
    }

    /// Removes this fault, and returns whether it was planned.
    pub(crate) fn remove(&mut self, strike: Strike) -> bool {
        let index = self.strikes.iter().position(|planned| *planned == strike);
        index.map(|index| self.strikes.remove(index)).is_some()
    }

    /// Removes the first fault that has one of these aims.
    pub(crate) fn take(&mut self, aims: &[Aim]) -> Option<Effect> {
        let index = self.strikes.iter().position(|strike| aims.contains(&strike.aim))?;
        Some(self.strikes.remove(index).effect)
    }
}
