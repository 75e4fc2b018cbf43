//! The digest of a run's outcome: its leader, keys, running nodes and cut links.
//!
//! Another release repeats a run with other messages, so its trace differs. The digest tells
//! whether the visitor still sees the same cluster at the end. It leaves out what depends on the
//! timing of messages: times, terms, log indexes, revisions and the IDs of leases. The keys are
//! those of the leader, so a follower that lags does not change it.
//!
//! Shared links contain the digest, so its encoding must not change.

use sha2::{Digest, Sha256};

use super::Conductor;
use super::experiment::Experiment;
use super::looks::Purpose;
use crate::looks::{Look, Seen};
use crate::protocol::{Answer, OtherCourse, Outcome};

/// The length of the digest. It only has to notice an accidental difference.
const DIGEST_BYTES: usize = 4;

/// What waits for the digest, for which a node must read its keys.
pub(super) enum Awaiting {
    Save(Box<Experiment>),
    Link(Box<Experiment>),
    /// A repeated run whose trace differs. `saved` is the digest of the original.
    Comparison {
        saved: String,
        left_out: usize,
    },
}

impl Conductor {
    /// Computes the digest of the present moment, and then answers the request `id`.
    pub(super) fn answer_with_outcome(&mut self, id: u64, awaiting: Awaiting) {
        let node = self.best_informed();
        match self.nodes.get(&node).is_some_and(|state| state.has_process()) {
            true => self.ask_node(node, Look::KeysDigest, Purpose::Outcome { id, awaiting }),
            false => self.saw_outcome(id, awaiting, None),
        }
    }

    /// Answers the request `id`. `seen` is `None` if no node can read its keys.
    pub(super) fn saw_outcome(&mut self, id: u64, awaiting: Awaiting, seen: Option<Seen>) {
        let keys = match seen {
            Some(Seen::KeysDigest(keys)) => Some(keys),
            _ => None,
        };
        let digest = self.outcome_digest(keys);
        let answer = match awaiting {
            Awaiting::Save(saved) => saved.with_outcome(digest).to_text().map(Answer::Text),
            Awaiting::Link(saved) => saved.with_outcome(digest).to_link().map(Answer::Text),
            Awaiting::Comparison { saved, left_out } => {
                let outcome = if saved == digest { Outcome::Same } else { Outcome::Changed };
                Ok(Answer::OtherCourse(OtherCourse { outcome, left_out }))
            }
        };
        self.answer(id, answer);
    }

    fn outcome_digest(&self, keys: Option<[u8; 32]>) -> String {
        let leader = self.leader().unwrap_or(0);
        let running = self.running();
        let cuts = self.links.views().into_iter().filter(|link| link.cut);
        let mut hash = Sha256::new();
        hash.update([leader, running.len() as u8]);
        hash.update(running);
        hash.update(keys.unwrap_or_default());
        for cut in cuts {
            hash.update([cut.from, cut.to]);
        }
        hash.finalize()[..DIGEST_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
