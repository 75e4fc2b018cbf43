//! `snapshot save` to standard output.

use std::cell::RefCell;

use coracle_api::etcdserverpb::SnapshotResponse;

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
        assert_eq!(result.log, ["SnapshotRequest", "finish 544 bytes"]);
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
