//! The console's UI strings.
//!
//! | module | holds |
//! |---|---|
//! | [`health`] | the summary that says whether writes work |
//! | [`overview`] | the labels of the overview |
//! | [`standby`] | the state of a standby, and of its fence |
//! | [`charts`] | the strings of charts and events |
//! | [`permissions`] | the messages for users who lack a permission |
//! | [`logout`] | what became of the token at a logout |
//! | [`keys`] | the labels of keys, changes and leases |
//! | [`callers`] | the labels of connected callers, and of locks |
//! | [`accounts`], [`activity`], [`bulk`], [`history`], [`values`] | those modules' strings |
//! | this file | the strings shared by all views |

pub(crate) mod accounts;
pub(crate) mod activity;
pub(crate) mod bulk;
pub(crate) mod callers;
pub(crate) mod charts;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod logout;
pub(crate) mod overview;
pub(crate) mod permissions;
pub(crate) mod standby;
pub(crate) mod values;

use coracle_api::console::{Member, ProcessState};
pub(crate) use coracle_api::hidden::escape_hidden;
use coracle_core::trace::Role;
pub(crate) use coracle_ctl::findings::display::{
    format_caller, format_count, format_millis, format_seconds, format_size, member_name,
    member_names,
};
use coracle_ctl::findings::observation::Trend;
pub(crate) use coracle_ctl::findings::warnings;

use crate::location::View;

pub(crate) const OTHER_PAGES: &str = "Other pages of the demo";
pub(crate) const VIEWS: &str = "Views of the console";
pub(crate) const CLUSTER: &str = "Cluster ";
pub(crate) const LOADING: &str = "Loading…";
pub(crate) const PROGRESS_MARK: &str = "progress mark";
pub(crate) const NONE: &str = "None.";
pub(crate) const NO_SERVER: &str = "The console's server is not responding.";
pub(crate) const RETRYING: &str = "The page keeps trying.";
pub(crate) const LOG_IN: &str = "Log in";
pub(crate) const LOG_OUT: &str = "Log out";
pub(crate) const LOGIN_HINT: &str =
    "This cluster has authentication enabled. The console shows what your user may read.";
pub(crate) const LOGIN_NEEDS_LEADER: &str = "As in etcd, logging in requires a leader. Check that \
    a majority of the members are running and connected.";
pub(crate) const MAY_BE_STALE: &str =
    "The responding member has no leader. What you see may be stale, and edits will fail.";
pub(crate) const USER: &str = "User";
pub(crate) const PASSWORD: &str = "Password";

pub(crate) fn view_title(view: View) -> &'static str {
    match view {
        View::Overview => "Cluster",
        View::Charts => "Charts",
        View::Clients => "Clients",
        View::Keys => "Keys",
        View::Changes => "Changes",
        View::History => "History",
        View::Leases => "Leases",
        View::Users => "Users",
    }
}

/// Formats a count with its noun, such as `1 key` or `1,200 keys`.
pub(crate) fn count_with_noun(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", format_count(number), if number == 1 { "" } else { "s" })
}

pub(crate) fn browser_failed(reason: &str) -> String {
    format!("This failed in the browser: {reason}")
}

pub(crate) fn unexpected_response(status: u16) -> String {
    format!(
        "This address does not respond like this release's console (status {status}). Reload the \
         page, or open the address of `coracle demo` or of --listen-console-urls."
    )
}

pub(crate) fn data_age(seconds: u64) -> String {
    format!("What you see is from {} ago.", format_seconds(seconds))
}

pub(crate) fn release_label(releases: usize) -> &'static str {
    if releases == 1 { "Release " } else { "Releases " }
}

pub(crate) fn is_removed(member: &Member) -> bool {
    member.process == Some(ProcessState::Removed)
}

/// Describes a member's role or problem in a few words. The flag is true if the member is
/// unhealthy.
pub(crate) fn status(member: &Member, trend: Trend) -> (String, bool) {
    let problem = match (&member.process, &member.report) {
        (Some(ProcessState::Removed), _) => return ("removed".into(), false),
        (Some(ProcessState::Killed), _) => "killed",
        (Some(ProcessState::Paused(_)), _) => "paused",
        (Some(ProcessState::Stopped(_)), _) => "stopped",
        (_, None) if member.error.is_none() => return ("no report".into(), false),
        (_, None) if member.name.is_empty() => "not started",
        (_, None) => "no response",
        (_, Some(it)) if it.leader.is_none() && it.role == Role::Leader => "no majority",
        (_, Some(it)) if it.leader.is_none() && it.role != Role::Candidate => "no leader",
        (_, Some(it)) if it.disk.stalled_ms >= warnings::DISK_STALL_MS => "disk stalled",
        (_, Some(_)) if trend.lag.is_some() => "lagging",
        (_, Some(_)) if member.is_learner => return (Role::Learner.name().into(), false),
        (_, Some(it)) => return (it.role.name().into(), false),
    };
    (problem.into(), true)
}
