//! The signs in the picture of the cluster as SVG paths with radius 1, and the names of messages.

use coracle_lab::protocol::MessageKind;

/// A message without a label.
pub(crate) const DOT: &str = "M1 0A1 1 0 1 1 -1 0A1 1 0 1 1 1 0Z";

/// The name for tests.
pub(crate) fn kind_id(kind: MessageKind) -> &'static str {
    match kind {
        MessageKind::Heartbeat => "heartbeat",
        MessageKind::Append => "append",
        MessageKind::PreVote => "pre-vote",
        MessageKind::Vote => "vote",
        MessageKind::Snapshot => "snapshot",
        MessageKind::TransferLeader => "transfer-leader",
        MessageKind::Propose => "propose",
        MessageKind::ReadIndex => "read-index",
        MessageKind::Client => "client",
        MessageKind::Other => "other",
    }
}

/// The cross of lost messages and crashed nodes.
pub(crate) const CROSS: &str = "M-.8 -.8L.8 .8M.8 -.8L-.8 .8";

/// The crown of a leader.
pub(crate) const CROWN: &str = "M-1 .55L-1.15 -.5L-.5 .02L0 -.8L.5 .02L1.15 -.5L1 .55Z";
