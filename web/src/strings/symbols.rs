//! The legend text for each symbol, shown in the first lesson step that draws the symbol.

use coracle_lessons::symbol::Symbol;

/// The legend's sentence for a symbol. `None` for symbols whose labels explain them.
pub(crate) fn legend_text(symbol: Symbol) -> Option<&'static str> {
    Some(match symbol {
        Symbol::Roles => "Crown: the leader.",
        Symbol::Timers => "Full arc: an election starts.",
        Symbol::Heartbeats => "Grey dot: the leader's heartbeat.",
        Symbol::Terms => "Term: the number of an election.",
        Symbol::Logs => "Each row is a node's log of writes.",
        Symbol::Commits => "Filled entry: committed by a majority.",
        Symbol::Indexes => "Index: the number of an entry. t3: from term 3.",
        Symbol::Revisions => "Revision: counts the changes to the keys.",
        Symbol::You | Symbol::Votes | Symbol::Names => return None,
    })
}
