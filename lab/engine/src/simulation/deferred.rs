//! The effects that take place between rounds.

use std::collections::BTreeMap;

use crate::client::MembershipChange;
use crate::clients::CallKey;
use crate::protocol::{ExitReason, Nanos, NodeNumber};

/// An effect of a round that is deferred by the minimum message delay, and so takes place after the
/// round has ended. Its virtual time therefore does not depend on the length of the rounds.
pub(super) enum DeferredEffect {
    /// The process with this incarnation has exited on its own.
    NodeExited {
        node: NodeNumber,
        incarnation: u32,
        reason: ExitReason,
    },
    MembershipChanged(MembershipChange, Result<(), String>),
    /// The node has started with `--force-new-cluster`.
    ClusterForced(NodeNumber),
    /// A call of a client has lost a packet, and both ends must close it.
    CallTimedOut(CallKey),
    /// `peer` finds that the killed `node` refuses connections.
    PortClosed {
        node: NodeNumber,
        peer: NodeNumber,
    },
}

/// A queue of effects, ordered by time and then by when they were added.
#[derive(Default)]
pub(super) struct DeferredEffects {
    queue: BTreeMap<(Nanos, u64), DeferredEffect>,
    added_count: u64,
}

impl DeferredEffects {
    pub(super) fn push(&mut self, time: Nanos, effect: DeferredEffect) {
        self.added_count += 1;
        self.queue.insert((time, self.added_count), effect);
    }

    pub(super) fn next_time(&self) -> Option<Nanos> {
        self.queue.keys().next().map(|(at, _)| *at)
    }

    pub(super) fn pop(&mut self) -> Option<DeferredEffect> {
        self.queue.pop_first().map(|(_, effect)| effect)
    }
}
