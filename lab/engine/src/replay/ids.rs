//! Translates the member and lease IDs in replayed commands into those of the replay.
//!
//! A new member's ID depends on the second in which it was added. Before 0.8.0, a lease's ID was
//! one of the random numbers of the node that granted it.

use std::collections::BTreeMap;

use super::old_seeds::{FirstElection, draws};
use crate::protocol::{Action, NodeNumber};
use crate::recording::{Grant, ISSUED_MAX};
use crate::simulation::Simulation;

/// A random 63-bit ID has at least this many hexadecimal digits, except once in 8 million.
const ID_DIGITS_MIN: usize = 10;

/// The translations of one replay.
#[derive(Default)]
pub(super) struct Translator {
    /// Whether the run was saved before 0.8.0.
    has_old_leases: bool,
    known: BTreeMap<u64, u64>,
    /// For each process, how many more numbers it had drawn than estimated.
    extra_draws: BTreeMap<(NodeNumber, u32), isize>,
}

impl Translator {
    pub(super) fn new(has_old_leases: bool) -> Translator {
        Translator { has_old_leases, ..Translator::default() }
    }

    /// Translates the IDs in a command or its input. `delay` is how much later than recorded the
    /// replay runs.
    pub(super) fn translate(&mut self, action: &mut Action, simulation: &Simulation, delay: i64) {
        let lines: Vec<&mut String> = match action {
            Action::Exec { line, input, .. } => input.iter_mut().flatten().chain([line]).collect(),
            Action::Input { line, .. } => line.iter_mut().collect(),
            Action::Burst(commands) => {
                return commands.iter_mut().for_each(|it| self.translate(it, simulation, delay));
            }
            _ => return,
        };
        for line in lines {
            let text = line.clone();
            let words = text.split(|it: char| !it.is_ascii_alphanumeric());
            for word in words.filter(|word| word.len() >= ID_DIGITS_MIN) {
                let saved = u64::from_str_radix(word, 16).ok();
                if let Some(id) = saved.and_then(|saved| self.id(saved, simulation, delay)) {
                    *line = line.replace(word, &format!("{id:x}"));
                }
            }
        }
    }

    fn id(&mut self, saved: u64, simulation: &Simulation, delay: i64) -> Option<u64> {
        let issued = &simulation.recording.issued_ids;
        if issued.has_member(saved) {
            return None;
        }
        let id = self.known.get(&saved).copied().or_else(|| issued.member(saved, delay));
        let id =
            id.or_else(|| self.has_old_leases.then(|| self.old_lease(saved, simulation))?)?;
        self.known.insert(saved, id);
        Some(id)
    }

    /// Finds the process that drew the ID `saved`, and the lease that it granted at about that
    /// position of its random numbers.
    fn old_lease(&mut self, saved: u64, simulation: &Simulation) -> Option<u64> {
        let seed = simulation.cluster.seed();
        let mut processes: BTreeMap<_, Vec<&Grant>> = BTreeMap::new();
        for grant in simulation.recording.issued_ids.grants() {
            processes.entry((grant.node, grant.incarnation)).or_default().push(grant);
        }
        let election = FirstElection::of(simulation.cluster.boot());
        // The first election is part of `draws_until_settled`.
        let mut wins = Vec::from_iter(simulation.recording.script().winners());
        wins.pop();
        processes.into_iter().find_map(|((node, incarnation), grants)| {
            let mut ids = draws(seed, node, incarnation).take(2 * ISSUED_MAX);
            let position = ids.position(|number| number & (u64::MAX >> 1) == saved)?;
            let extra = self.extra_draws.entry((node, incarnation)).or_default();
            let error = |(index, grant): (usize, &&Grant)| {
                let won = wins.iter().filter(|(at, winner)| *winner == node && *at < grant.at);
                let estimate = election.draws_until_settled(node, incarnation)
                    + won.count() * election.draws_per_win()
                    + index;
                (position.cast_signed() - estimate.cast_signed(), grant.id)
            };
            let estimates = grants.iter().enumerate().map(error);
            let (error, id) = estimates.min_by_key(|(error, _)| error.abs_diff(*extra))?;
            *extra = error;
            Some(id)
        })
    }
}
