//! Translates the member and lease IDs in replayed commands into those of the replay.
//!
//! A new member's ID depends on the second in which it was added. Before 0.8.0, a lease's ID was
//! one of the random numbers of the node that granted it.

use std::collections::BTreeMap;

use coracle_core::api::etcdserverpb::LeaseGrantRequest;
use coracle_core::cluster::member_id;
use prost::Message;

use super::old_seeds::{FirstElection, draws};
use crate::conductor::{Conductor, derive_seed};
use crate::node::{member_url, unix_seconds};
use crate::protocol::{Action, Body, MAX_NODES, Method, Nanos, NodeNumber};

/// How many members, and how many leases, are remembered.
const ISSUED_MAX: usize = 1_000;
/// How many seconds earlier or later a member may have been added in the saved run, apart from the
/// replay's known delay.
const SLACK_SECONDS: u64 = 10;
/// A random 63-bit ID has at least this many hexadecimal digits, except once in 8 million.
const ID_DIGITS_MIN: usize = 10;

struct Grant {
    id: u64,
    node: NodeNumber,
    incarnation: u32,
    at: Nanos,
}

/// The members and leases that this run has created.
#[derive(Default)]
pub(in crate::conductor) struct IssuedIds {
    /// When each member was added, by ID.
    members: BTreeMap<u64, Nanos>,
    grants: Vec<Grant>,
}

impl IssuedIds {
    pub(in crate::conductor) fn on_member_added(&mut self, id: u64, at: Nanos) {
        if self.members.len() < ISSUED_MAX {
            self.members.entry(id).or_insert(at);
        }
    }

    /// Notes a packet that reaches a process of `node`.
    pub(in crate::conductor) fn on_delivered(
        &mut self,
        at: Nanos,
        node: NodeNumber,
        incarnation: u32,
        body: &Body,
    ) {
        if let Body::Rpc { method, data, .. } | Body::RpcBy { method, data, .. } = body
            && *method == Method::LeaseGrant
            && self.grants.len() < ISSUED_MAX
            && let Ok(request) = LeaseGrantRequest::decode(&data[..])
        {
            self.grants.push(Grant { id: request.id.cast_unsigned(), node, incarnation, at });
        }
    }

    /// The member of this run that had the ID `saved` in a run that was `delay` earlier.
    fn member(&self, saved: u64, delay: i64) -> Option<u64> {
        let has_id = |id, node, at: Nanos| {
            let (urls, second) = ([member_url(node)], unix_seconds(at));
            (second - SLACK_SECONDS..=second + SLACK_SECONDS)
                .any(|second| member_id(&urls, "", Some(second)) == id)
        };
        let is_same = |(id, at): &(&u64, &Nanos)| {
            let saved_at = at.saturating_add_signed(-delay);
            (1..=MAX_NODES).any(|node| has_id(saved, node, saved_at) && has_id(**id, node, **at))
        };
        self.members.iter().filter(is_same).max_by_key(|(_, at)| **at).map(|(id, _)| *id)
    }
}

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
    pub(super) fn translate(&mut self, action: &mut Action, conductor: &Conductor, delay: i64) {
        let lines: Vec<&mut String> = match action {
            Action::Exec { line, input, .. } => input.iter_mut().flatten().chain([line]).collect(),
            Action::Input { line, .. } => line.iter_mut().collect(),
            Action::Burst(commands) => {
                return commands.iter_mut().for_each(|it| self.translate(it, conductor, delay));
            }
            _ => return,
        };
        for line in lines {
            let text = line.clone();
            let words = text.split(|it: char| !it.is_ascii_alphanumeric());
            for word in words.filter(|word| word.len() >= ID_DIGITS_MIN) {
                let saved = u64::from_str_radix(word, 16).ok();
                if let Some(id) = saved.and_then(|saved| self.id(saved, conductor, delay)) {
                    *line = line.replace(word, &format!("{id:x}"));
                }
            }
        }
    }

    fn id(&mut self, saved: u64, conductor: &Conductor, delay: i64) -> Option<u64> {
        let issued = &conductor.issued_ids;
        if issued.members.contains_key(&saved) {
            return None;
        }
        let id = self.known.get(&saved).copied().or_else(|| issued.member(saved, delay));
        let id = id.or_else(|| self.has_old_leases.then(|| self.old_lease(saved, conductor))?)?;
        self.known.insert(saved, id);
        Some(id)
    }

    /// Finds the process that drew the ID `saved`, and the lease that it granted at about that
    /// position of its random numbers.
    fn old_lease(&mut self, saved: u64, conductor: &Conductor) -> Option<u64> {
        let seed = derive_seed(conductor.boot.settings.seed, conductor.boots);
        let mut processes: BTreeMap<_, Vec<&Grant>> = BTreeMap::new();
        for grant in &conductor.issued_ids.grants {
            processes.entry((grant.node, grant.incarnation)).or_default().push(grant);
        }
        let election = FirstElection::of(&conductor.boot);
        // The first election is part of `draws_until_settled`.
        let mut wins = Vec::from_iter(conductor.script.winners());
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
