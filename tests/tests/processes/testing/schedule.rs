//! Tests `coracle test --faults`, with shell scripts as the programs under test.

use std::fs;
use std::os::unix::fs::MetadataExt;

use anyhow::Result;
use serde_json::Value;
use tempfile::TempDir;

use super::{coracle_test, is_cleaned_up, utf8_lossy};

#[test]
fn pause_holder_expires_the_lease_and_the_exited_copy_is_restarted() -> Result<()> {
    let directory = TempDir::new()?;
    // When the script's lease expires, its key is deleted, so `coracle test` waits until the script
    // exits or puts the key again.
    let script = r#"echo {copy} {endpoints} {dir} >>starts
        lease=$(coracle ctl lease grant 8 | cut -d' ' -f2)
        coracle ctl lease keep-alive $lease &
        coracle ctl put holder/{copy} v --lease=$lease; wait; echo '<lost>'; exit 3"#;
    let flags = ["--faults=move-leader,pause-holder", "--copies=2", "--members=1", "--warm-up=6s"];
    let mut command = coracle_test(directory.path(), &flags)?;
    let output = command.args(["--", "sh", "-c", script]).output()?;
    let printed = utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    for line in [
        "running 2 faults on 2 copies and 1 member\n",
        "move-leader ........ skipped: it needs --members=3\n",
        "pause-holder ....... warning\n",
        "exited (exit status: 3)\n",
        "   > <lost>\n",
        "= repeat: coracle test --faults=pause-holder --copies=2 --members=1 ",
        "PASSED: 1 warning, ",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    let read = |name| fs::read_to_string(directory.path().join(name));
    assert!(read("coracle-report.html")?.contains("&lt;lost&gt;"));
    let json: Value = serde_json::from_str(&read("coracle-report.json")?)?;
    assert_eq!(json["findings"][0]["kind"], "exit");
    for name in ["coracle-report.html", "coracle-report.json"] {
        assert_eq!(fs::metadata(directory.path().join(name))?.mode() & 0o777, 0o600);
    }
    let starts = read("starts")?;
    let mut starts = Vec::from_iter(starts.lines().map(|line| Vec::from_iter(line.split(' '))));
    starts.sort();
    assert_eq!(starts.len(), 3, "only the paused copy is restarted: {starts:?}\n{printed}");
    starts.dedup();
    assert!(starts.len() == 2 && (0..3).all(|field| starts[0][field] != starts[1][field]));
    assert!(is_cleaned_up(directory.path())?);
    Ok(())
}

#[test]
fn watch_without_a_start_revision_is_reported_as_missed_change() -> Result<()> {
    let directory = TempDir::new()?;
    let script = "coracle ctl put config/a 1 && coracle ctl get --prefix config/ &&
        exec coracle ctl watch --prefix config/";
    let flags = ["--faults=add-latency", "--members=1", "--report=", "--", "sh", "-c", script];
    let output = coracle_test(directory.path(), &flags)?.output()?;
    let printed = utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(
        printed.contains("error[missed-change]: copy 1 missed a change of config/a"),
        "{printed}"
    );
    assert!(printed.contains("rewritten with its own value"), "{printed}");
    assert_eq!(fs::read_dir(directory.path())?.count(), 1, "only `tmp`");
    Ok(())
}

#[test]
fn a_program_that_does_not_work_without_faults_fails_the_run() -> Result<()> {
    let directory = TempDir::new()?;
    for (script, reason) in [
        ("echo no configuration >&2", "copy 1 exited before it connected (exit status: 0)"),
        ("coracle ctl get a; echo no configuration; exit 3", "before the first fault"),
    ] {
        let flags = ["--faults", "--members=1", "--warm-up=1h", "--", "sh", "-c", script];
        let output = coracle_test(directory.path(), &flags)?.output()?;
        let printed = utf8_lossy(&[output.stdout, output.stderr].concat());
        assert_eq!(output.status.code(), Some(1), "{printed}");
        assert!(printed.contains(reason) && printed.contains("| no configuration"), "{printed}");
    }
    Ok(())
}
