//! The strings about connected callers and locks.

use coracle_api::console::{CallerId, Callers, Contender, MemberResponse};
pub(crate) use coracle_ctl::findings::display::{describe_disconnect, describe_limit};
use coracle_ctl::findings::display::{describe_missing, format_lock_duration, responder_name};

use super::{count_with_noun, format_caller, format_count};

pub(crate) const CONNECTED_CALLERS_TITLE: &str = "What callers currently hold";
pub(crate) const COUNT_COLUMNS: [&str; 4] = ["Connections", "Watchers", "Leases", "Waiting calls"];
pub(crate) const ACTION: &str = "Action";
pub(crate) const DISCONNECT: &str = "Disconnect";
pub(crate) const LOCKS: &str = "Locks and elections";
pub(crate) const LOCK_COLUMNS: [&str; 3] = ["Name", "Holder", "Waiters, in order"];
pub(crate) const LOCK_PREFIX: &str = "Name prefix";
pub(crate) const MORE_LOCKS: &str = "There are more. Type a name prefix to see them.";
pub(crate) const UNKNOWN_CALLER: &str = "unknown caller";

/// Describes a member's open connections and its connection limit.
pub(crate) fn connection_usage(member: &MemberResponse<Callers>) -> String {
    let Some(list) = &member.answer else { return format!("{}.", describe_missing(member)) };
    let [open, places] = [list.connections, list.connection_places].map(format_count);
    format!("{} has {open} of {places} possible connections.", responder_name(member))
}

pub(crate) fn omitted_rows_note(number: u64) -> String {
    format!("Omitted: {}. Choose a caller to see its row.", count_with_noun(number, "smaller row"))
}

pub(crate) fn disconnect_label(who: &CallerId) -> String {
    format!("{DISCONNECT} {}", format_caller(who))
}

pub(crate) fn confirm_disconnect(who: &CallerId) -> String {
    // An empty user name in the filter matches every user, so the prompt must say so.
    let all = if who.user.is_empty() { ", for all of its users" } else { "" };
    format!(
        "Close the connections and watches of {} on all members{all}? It keeps its leases and can \
         reconnect.",
        format_caller(who)
    )
}

pub(crate) fn time_and_lease(contender: &Contender) -> String {
    match &contender.lease {
        Some(lease) => format!("for {}, lease {lease}", format_lock_duration(contender)),
        None => format!("for {}, a key without a lease", format_lock_duration(contender)),
    }
}
