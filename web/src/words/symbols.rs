//! Explains a symbol below the picture, in the first step of a lesson that draws it.

use coracle_lessons::symbol::Symbol;

/// Symbols that carry their own words have no sentence.
pub(crate) fn sentence(symbol: Symbol) -> Option<&'static str> {
    Some(match symbol {
        Symbol::Roles => "The leader, with the crown, orders all writes.",
        Symbol::Timers => "A node whose ring fills starts an election.",
        Symbol::Heartbeats => "The grey pulse is the leader's heartbeat.",
        Symbol::Terms => "A term is the number of an election.",
        Symbol::Logs => "The boxes are a node's log of writes.",
        Symbol::Commits => "Dashed: not yet committed (✓) by a majority.",
        Symbol::Indexes => "Each entry has its index and its term (t).",
        Symbol::Revisions => "The revision counts the changes to a node's keys.",
        Symbol::You | Symbol::Votes | Symbol::Names => return None,
    })
}
