//! The part of a member's report that describes its connectivity to each peer.

use coracle_api::console::PeerContact;
use coracle_core::node::Node;

use crate::platform::{NativePlatform, can_reach_peer};

pub(super) fn peer_contacts(member: &Node) -> Vec<PeerContact> {
    let contact = |peer| {
        let heard = member.reporter().contact(peer)?;
        let is_reached = can_reach_peer(member, peer);
        Some(PeerContact {
            peer,
            has_answered: heard.has_responded,
            quiet_ms: heard.silent_for.as_millis() as u64,
            is_one_way: is_reached
                && !NativePlatform::from_node(member).traffic().counts(peer).active,
            clock_ahead_ms: heard.clock_ahead_ms.filter(|_| is_reached),
        })
    };
    member.peer_ids().into_iter().filter_map(contact).collect()
}
