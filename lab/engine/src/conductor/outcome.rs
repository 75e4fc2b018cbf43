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
use super::replay::Replay;
use crate::protocol::{LabResponse, MAX_NODES, Nanos, NodeNumber, PastRun};
use crate::queries::{Query, QueryResult};

/// The length of the digest. It only needs to detect accidental divergence.
const DIGEST_BYTES: usize = 4;
/// Stands for the leader in the digest of a run that ends without one.
pub(super) const NO_LEADER: NodeNumber = 0;

#[derive(Clone, Copy)]
pub(super) enum SaveAs {
    File,
    Link,
}

impl SaveAs {
    fn serialize(self, experiment: &Experiment) -> Result<LabResponse, String> {
        let text = match self {
            SaveAs::File => experiment.to_json_string(),
            SaveAs::Link => experiment.to_link(),
        };
        text.map(LabResponse::Text)
    }
}

/// A request that is waiting for the digest while a node reads its keys.
pub(super) enum DigestRequest {
    Save(SaveAs, Box<Experiment>),
    /// A replay whose trace differs from the saved one. `saved` is the digest of the saved run.
    CompareReplay {
        saved: String,
        replay: Box<Replay>,
    },
}

impl Conductor {
    /// Responds to the request `id` with the run up to now, or up to `until`.
    pub(super) fn save(&mut self, id: u64, form: SaveAs, until: Option<Nanos>) {
        let response = match (until.filter(|until| *until < self.now), &self.unreproduced) {
            (Some(past), _) => form.serialize(&self.experiment_until(past)),
            (None, Some(loaded)) => form.serialize(loaded),
            (None, None) => {
                let saved = Experiment::new(&self.boot, &self.script, self.now, self.trace.hash());
                return self.respond_with_outcome(id, DigestRequest::Save(form, Box::new(saved)));
            }
        };
        self.respond(id, response);
    }

    /// Responds to the request `id` with a [`PastRun`].
    pub(super) fn save_past(&mut self, id: u64, until: Nanos) {
        let mut command_ids = self.exited_command_ids.clone();
        command_ids.extend(&self.command_ids);
        let text = self.experiment_until(until.min(self.now)).to_json_string();
        let run = text.map(|experiment| Box::new(PastRun { experiment, command_ids }));
        self.respond(id, run.map(LabResponse::Past));
    }

    /// The run without a trace hash and a digest, which are known only for the current time.
    fn experiment_until(&self, time: Nanos) -> Experiment {
        Experiment::new(&self.boot, &self.script.until(time), time, String::new())
    }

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
        match pending {
            DigestRequest::Save(form, saved) => {
                let digest = self.outcome_digest(self.leader().unwrap_or(NO_LEADER), keys);
                self.respond(id, form.serialize(&saved.with_outcome(digest)));
            }
            DigestRequest::CompareReplay { saved, replay } => {
                let mut leaders = NO_LEADER..=MAX_NODES;
                let leader = leaders.find(|leader| self.outcome_digest(*leader, keys) == saved);
                self.on_outcome_compared(*replay, leader);
            }
        }
    }

    fn outcome_digest(&self, leader: NodeNumber, keys: Option<[u8; 32]>) -> String {
        let running = self.running_nodes();
        let cuts = self.links.views().into_iter().filter(|link| link.cut);
        let mut hash = Sha256::new();
        hash.update([leader, running.len() as u8]);
        hash.update(running);
        hash.update(keys.unwrap_or_default());
        for cut in cuts {
            hash.update([cut.from, cut.to]);
        }
        base16ct::lower::encode_string(&hash.finalize()[..DIGEST_BYTES])
    }
}
