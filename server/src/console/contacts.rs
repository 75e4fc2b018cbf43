//! The part of a member's report that says which peers it reaches.

use coracle_api::console::Contact;
use coracle_core::node::Node;

use crate::platform::{Native, reaches};

pub(super) fn contacts(member: &Node) -> Vec<Contact> {
    let contact = |peer| {
        let heard = member.reporter().contact(peer)?;
        let is_reached = reaches(member, peer);
        Some(Contact {
            peer,
            has_answered: heard.has_answered,
            quiet_ms: heard.quiet.as_millis() as u64,
            is_one_way: is_reached && !Native::of(member).traffic().counts(peer).active,
            clock_ahead_ms: heard.clock_ahead_ms.filter(|_| is_reached),
        })
    };
    member.others().into_iter().filter_map(contact).collect()
}
