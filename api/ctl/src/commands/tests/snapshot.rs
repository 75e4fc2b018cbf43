//! `snapshot save`: its linearizable read, and standard output.

use std::cell::RefCell;
use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::SnapshotResponse;

use super::error;
use super::host::{Script, run};

fn snapshot_script(bytes: usize) -> Script {
    let (blob, version) = (vec![0; bytes].into(), "3.7.0".into());
    let response = SnapshotResponse { blob, version, ..SnapshotResponse::default() };
    Script { snapshot: RefCell::new(vec![response]), ..Script::default() }
}

#[test]
fn a_snapshot_on_standard_output_is_not_mixed_with_messages() {
    for line in ["snapshot save -", "snapshot save /dev/stdout"] {
        let result = run(line, snapshot_script(544));
        assert_eq!(result.log[1..], ["SnapshotRequest", "finish 544 bytes"]);
        assert_eq!((result.code, result.stdout.as_str()), (0, ""));
        assert_eq!(result.stderr, "Snapshot saved to standard output\nServer version 3.7.0\n");
    }
}

#[test]
fn save_fails_on_a_terminal_or_a_truncated_stream() {
    let result =
        run("snapshot save -", Script { is_stdout_a_terminal: true, ..snapshot_script(544) });
    assert!(
        result.code == 128 && result.log.is_empty() && result.stderr.contains("redirect"),
        "{result:?}"
    );
    let result = run("snapshot save -", snapshot_script(512));
    assert!(result.code == 5 && !result.stderr.contains("saved"), "{result:?}");
}

#[test]
fn save_needs_a_linearizable_read_unless_it_may_be_stale() {
    let failing = |cause: Error| Script {
        errors: vec![("RangeRequest", error(cause.code() as u32, cause.message()))],
        ..snapshot_script(544)
    };
    let isolated = || Script {
        delays: vec![("RangeRequest", Duration::from_secs(60))],
        ..snapshot_script(544)
    };
    for script in [isolated(), failing(Error::NoLeader), failing(Error::NotSupportedForLearner)] {
        let result = run("snapshot save s.db", script);
        assert!(result.code == 5 && result.stderr.contains("--consistency=s"), "{result:?}");
        assert!(matches!(&result.log[..], [read] if read.contains("serializable: false")));
    }
    let result = run("snapshot save s.db --consistency=s", isolated());
    assert_eq!(result.log, ["create s.db", "SnapshotRequest", "finish 544 bytes"]);
    assert_eq!(run("snapshot save s.db", failing(Error::PermissionDenied)).code, 0);
    let result = run("snapshot save s.db", failing(Error::UserEmpty));
    assert_eq!(result.stderr, "Error: etcdserver: user name is empty\n");
}
