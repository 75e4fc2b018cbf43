//! SVG paths with radius 1 for the symbols in the cluster picture, and the IDs of message kinds.

use coracle_lab::protocol::MessageKind;

/// The dot for a message without a label.
pub(crate) const DOT: &str = "M1 0A1 1 0 1 1 -1 0A1 1 0 1 1 1 0Z";

/// The ID of a message kind, used by tests.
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

/// The cross that marks lost messages and crashed nodes.
pub(crate) const CROSS: &str = "M-.8 -.8L.8 .8M.8 -.8L-.8 .8";

/// The crown of a leader.
pub(crate) const CROWN: &str = "M-1 .55L-1.15 -.5L-.5 .02L0 -.8L.5 .02L1.15 -.5L1 .55Z";
