//! The leader's view of how well the other voters respond.

use openraft::AsyncRuntime;

use super::health::QuorumStatus;
use crate::raft::context::Context;
use crate::raft::replication::followers::FollowerContact;

/// Returns the quorum's status, and the other voters sorted by how overdue their responses are.
pub(super) fn quorum_status<R: AsyncRuntime>(
    context: &Context<R>,
) -> (QuorumStatus, Vec<(u64, FollowerContact)>) {
    let (now, timeouts, voters) = (context.now(), &context.timeouts, context.voters());
    let followers = &mut context.state().followers;
    let others = voters.iter().copied().filter(|id| *id != context.host.identity.member_id);
    let mut others: Vec<_> = others.map(|id| (id, *followers.contact(id, now, timeouts))).collect();
    others.sort_by_key(|(_, contact)| contact.overdue_for(now));
    (QuorumStatus::from_contacts(voters.len(), &others, now, timeouts), others)
}
