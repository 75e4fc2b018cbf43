//! `/debug/vars`: the subset of Go's expvar variables that applies to Coracle (H-04).

use bytes::Bytes;
use coracle_core::node::NodeInfo;
use http::Response;
use serde_json::json;

use super::{error, ok_response};
use crate::system::process::ProcessStats;

/// Serves `/debug/vars` with etcd's variable names. `memstats` has only the values that do not come
/// from Go's garbage collector.
pub(super) fn vars(info: &NodeInfo) -> Response<Bytes> {
    let process = ProcessStats::read();
    let state = match info {
        info if info.is_leader => "StateLeader",
        info if info.leader == 0 => "StateCandidate",
        _ => "StateFollower",
    };
    let vars = json!({
        "cmdline": command_line(),
        "file_descriptor_limit": process.max_fds,
        "memstats": { "Sys": process.virtual_bytes, "HeapAlloc": process.resident_bytes },
        "raft.status": {
            "id": format!("{:x}", info.member_id),
            "term": info.term,
            "lead": format!("{:x}", info.leader),
            "raftState": state,
            "commit": info.committed,
            "applied": info.applied,
        },
    });
    let json = "application/json; charset=utf-8";
    let page = |text: String| ok_response(http::HeaderValue::from_static(json), text);
    serde_json::to_string_pretty(&vars).map_or_else(
        |failure| error(http::StatusCode::INTERNAL_SERVER_ERROR, &failure.to_string()),
        page,
    )
}

/// The arguments of this process, without passwords.
pub(super) fn command_line() -> Vec<String> {
    redact_passwords(std::env::args_os().map(|it| it.to_string_lossy().into_owned()))
}

/// Redacts the values of flags that can contain a password, which may be another cluster's.
fn redact_passwords(arguments: impl Iterator<Item = String>) -> Vec<String> {
    const REDACTED: &str = "***";
    let is_flag = |text: &str| {
        ["discovery-password", "discovery-user", "join-password", "join-user"]
            .contains(&text.trim_start_matches('-'))
    };
    let mut follows_flag = false;
    let hide = |argument: String| {
        if std::mem::replace(&mut follows_flag, is_flag(&argument)) {
            return REDACTED.to_owned();
        }
        match argument.split_once('=') {
            Some((flag, _)) if is_flag(flag) => format!("{flag}={REDACTED}"),
            _ => argument,
        }
    };
    arguments.map(hide).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_the_command_line_are_redacted() {
        let given = "etcd --discovery-password=a=b --name=x -discovery-user c:d --name y";
        assert_eq!(
            redact_passwords(given.split(' ').map(str::to_owned)).join(" "),
            "etcd --discovery-password=*** --name=x -discovery-user *** --name y"
        );
    }
}
