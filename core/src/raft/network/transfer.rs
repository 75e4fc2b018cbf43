//! Sends a raft snapshot, with time limits that suit the receiving member.
//!
//! A slow disk may take minutes for a chunk, and longer for the last one, with which the member
//! installs the whole state. So a transfer has no time limit while the member says that it is
//! working. (A member of the first release does not say so, and gets [`ANSWER_TIME`].)

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use openraft::AsyncRuntime;

use super::{Network, Request, Response};
use crate::api::coraclepb as pb;
use crate::platform::TransportError;

/// The text by which a member says that it is still working on a chunk.
pub const AT_WORK_TEXT: &str = "this chunk is being worked on";
/// The time limit for the answer to a chunk.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// Over a link of at least this many bytes a second, a chunk is sent only once.
const CHUNK_RATE: u64 = 32 * 1024;
/// How long a member may be silent or unreachable.
const SILENCE: Duration = Duration::from_secs(60);
/// Pause before a chunk is sent again.
const PAUSE: Duration = Duration::from_secs(2);
/// The first pause after a failed transfer; doubled each time.
const FIRST_RETRY: Duration = Duration::from_millis(500);
const LAST_RETRY: Duration = Duration::from_secs(30);

impl Network {
    /// Sends `chunk` until the member has accepted it; returns the member's vote.
    pub(super) async fn send_chunk<R: AsyncRuntime>(
        &self,
        mut chunk: pb::SnapshotChunk,
    ) -> Result<pb::Vote, TransportError> {
        let broken = |text: &str| TransportError::Broken(text.to_owned());
        let meters = &self.factory.meters;
        let mut heard = meters.now();
        loop {
            match self.exchange_chunk::<R>(&chunk).await {
                Ok(Response::Snapshot(answer)) => {
                    return answer.vote.ok_or_else(|| broken("a snapshot answer without a vote"));
                }
                Ok(Response::Error(status)) if status.message == AT_WORK_TEXT => {
                    heard = meters.now();
                }
                Ok(Response::Error(status)) => return Err(TransportError::Broken(status.message)),
                Ok(_) => return Err(broken("not the answer to a snapshot chunk")),
                Err(error @ TransportError::Unreachable(_)) if chunk.offset == 0 => {
                    return Err(error);
                }
                Err(error) if meters.since(heard) > SILENCE => return Err(error),
                Err(_) => {}
            }
            chunk.again = true;
            R::sleep(PAUSE).await;
        }
    }

    /// Sends `chunk`, and copies of it while the answer is overdue: a majority may need the member,
    /// and the chunk may be lost. Errors for the copies are ignored, because a member of the first
    /// release rejects them while it works on the original.
    async fn exchange_chunk<R: AsyncRuntime>(
        &self,
        chunk: &pb::SnapshotChunk,
    ) -> Result<Response, TransportError> {
        let transfer = Duration::from_millis(chunk.data.len() as u64 * 1_000 / CHUNK_RATE);
        let due = self.answer_time().max(PAUSE) + transfer;
        let copies = pin!(async {
            loop {
                R::sleep(due).await;
                let copy = Request::Snapshot(pb::SnapshotChunk { again: true, ..chunk.clone() });
                if let Ok(answer) = self.call(copy, due).await {
                    return Ok(answer);
                }
            }
        });
        let original = pin!(self.exchange(Request::Snapshot(chunk.clone()), ANSWER_TIME));
        select(original, copies).await.factor_first().0
    }

    /// The time after which the answer to a small request counts as lost.
    pub(super) fn answer_time(&self) -> Duration {
        let round_trip = self.with_contact(|contact| contact.round_trip);
        self.factory.options.election_timeout.max(round_trip) * 2
    }
}

/// How long to wait after `failures` failed transfers in a row.
pub(super) fn pause_after(failures: u32) -> Duration {
    (FIRST_RETRY * 2_u32.pow(failures.clamp(1, 16) - 1)).min(LAST_RETRY)
}
