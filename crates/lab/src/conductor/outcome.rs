//! The digest of a run's outcome: its leader, keys, running nodes and cut links.
//!
//! A different release replays a run with different messages, so the trace hash differs. The digest
//! shows whether the replay still ends in the same visible cluster state. It omits everything that
//! depends on message timing: times, terms, log indexes, revisions and lease IDs. The keys are read
//! from the leader, so a lagging follower does not change the digest.
//!
//! Shared links contain the digest, so its encoding must not change.

use sha2::{Digest, Sha256};

use super::Conductor;
use super::experiment::Experiment;
use super::queries::QueryPurpose;
use crate::protocol::{LabResponse, ReplayDivergence, ReplayOutcome};
use crate::queries::{Query, QueryResult};

/// The length of the digest. It only needs to detect accidental divergence.
const DIGEST_BYTES: usize = 4;

/// A request that is waiting for the digest while a node reads its keys.
pub(super) enum DigestRequest {
    Save(Box<Experiment>),
    Link(Box<Experiment>),
    /// A replay whose trace has diverged. `saved` is the digest of the original run.
    CompareReplay {
        saved: String,
        skipped: usize,
    },
}

impl Conductor {
    /// Computes the digest of the current state, and then responds to the request `id`.
    pub(super) fn respond_with_outcome(&mut self, id: u64, pending: DigestRequest) {
        let node = self.most_up_to_date_node();
        match self.nodes.get(&node).is_some_and(|state| state.has_process()) {
            true => self.query_node(
                node,
                Query::KeysDigest,
                QueryPurpose::OutcomeDigest { id, pending },
            ),
            false => self.finish_outcome_digest(id, pending, None),
        }
    }

    /// Completes the digest, and responds to the request `id`. `result` is `None` if no node can
    /// read its keys.
    pub(super) fn finish_outcome_digest(
        &mut self,
        id: u64,
        pending: DigestRequest,
        result: Option<QueryResult>,
    ) {
        let keys = match result {
            Some(QueryResult::KeysDigest(keys)) => Some(keys),
            _ => None,
        };
        let digest = self.outcome_digest(keys);
        let response = match pending {
            DigestRequest::Save(saved) => {
                saved.with_outcome(digest).to_json_string().map(LabResponse::Text)
            }
            DigestRequest::Link(saved) => {
                saved.with_outcome(digest).to_link().map(LabResponse::Text)
            }
            DigestRequest::CompareReplay { saved, skipped } => {
                let outcome =
                    if saved == digest { ReplayOutcome::Same } else { ReplayOutcome::Changed };
                Ok(LabResponse::OtherCourse(ReplayDivergence { outcome, left_out: skipped }))
            }
        };
        self.respond(id, response);
    }

    fn outcome_digest(&self, keys: Option<[u8; 32]>) -> String {
        let leader = self.leader().unwrap_or(0);
        let running = self.running_nodes();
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
