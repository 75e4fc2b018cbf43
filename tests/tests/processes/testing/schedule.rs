//! Tests `coracle test --faults`, with shell scripts as the programs under test.

use std::os::unix::fs::{MetadataExt, symlink};
use std::{env, fs};

use anyhow::Result;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::{coracle_test, is_cleaned_up, stdout_on_success, utf8_lossy};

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
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    for line in [
        "running 2 faults on 2 copies and 1 member\n",
        "move-leader ........ skipped: it needs --members=3\n",
        "pause-holder ....... warning\n",
        "exited (exit status: 3)\n",
        "   > <lost>\n",
        "= repeat: coracle test --faults=pause-holder --copies=2 --members=1 ",
        "INCONCLUSIVE: move-leader took no effect: it needs --members=3",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    let read = |name| fs::read_to_string(directory.path().join(name));
    assert!(read("coracle-report.html")?.contains("&lt;lost&gt;"));
    let json: Value = serde_json::from_str(&read("coracle-report.json")?)?;
    assert_eq!(json["findings"][0]["kind"], "exit");
    for name in ["html", "json", "xml", "requests.jsonl"].map(|it| format!("coracle-report.{it}")) {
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

#[test]
fn hooks_run_over_tls_and_a_failed_check_names_its_fault() -> Result<()> {
    let directory = TempDir::new()?;
    let program = "coracle ctl get seed --print-value-only >>seen; touch {dir}/up
        exec coracle ctl watch seed --rev=1";
    let flags = [
        "--faults=kill-copy",
        "--members=1",
        "--tls",
        "--setup=coracle ctl put seed planted",
        "--ready=rm {dir}/up",
        "--check=cat seen; test $(wc -l <seen) = 1",
    ];
    let output =
        coracle_test(directory.path(), &flags)?.args(["--", "sh", "-c", program]).output()?;
    let printed = utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    for line in [
        "error[check]: ",
        "it failed after kill-copy",
        "> planted\n   > planted",
        "FAILED: 1 error ",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
    Ok(())
}

#[test]
fn a_job_that_outlives_its_killed_lock_command_is_a_second_holder() -> Result<()> {
    let directory = TempDir::new()?;
    let job = r#"echo "coracle: holds job while $$"; exec sleep 3600"#;
    let flags = ["--faults=kill-copy", "--members=1", "--copies=2", "--"];
    let mut command = coracle_test(directory.path(), &flags)?;
    command
        .arg(programs::etcdctl(EtcdctlRelease::V35)?)
        .args(["lock", "job", "--ttl=8", "--", "sh", "-c", job]);
    let output = command.output()?;
    assert!(utf8_lossy(&output.stdout).contains("error[two-holders]"), "{output:?}");
    assert!(
        fs::read_to_string(directory.path().join("coracle-report.html"))?
            .contains("two holders of job")
    );
    assert!(is_cleaned_up(directory.path())?);
    Ok(())
}

#[test]
fn sigterm_leaves_an_inconclusive_report() -> Result<()> {
    let directory = TempDir::new()?;
    let script = "coracle ctl put a 1 && touch written; exec sleep 3600";
    let flags = ["--faults", "--members=1", "--warm-up=1h", "--", "sh", "-c", script];
    let mut running = ChildGuard(coracle_test(directory.path(), &flags)?.spawn()?);
    eventually("the write", || Ok(directory.path().join("written").exists()))?;
    kill_process(Pid::from_child(&running.0), Signal::TERM)?;
    assert_eq!(running.0.wait()?.code(), Some(143));
    let read = |name| fs::read_to_string(directory.path().join(name));
    assert!(read("coracle-report.xml")?.contains("<error message=\"a signal ended the run early"));
    assert!(read("coracle-report.requests.jsonl")?.contains("put a 1"));
    Ok(())
}

#[test]
fn a_run_that_ends_during_setup_replaces_the_previous_report() -> Result<()> {
    let directory = TempDir::new()?;
    let report = directory.path().join("coracle-report.xml");
    for (setup, reason) in [
        ("--setup=exit 7", "the --setup command failed"),
        ("--setup=kill $PPID; exec sleep 3600", "a signal ended the run early"),
    ] {
        fs::write(&report, "passed")?;
        let flags = ["--faults", "--members=1", setup, "--", "true"];
        let output = coracle_test(directory.path(), &flags)?.output()?;
        assert!(!output.status.success(), "{output:?}");
        assert!(fs::read_to_string(&report)?.contains(reason), "{output:?}");
    }
    Ok(())
}

#[test]
fn a_lease_that_no_fault_can_expire_is_inconclusive_beside_a_short_one() -> Result<()> {
    let directory = TempDir::new()?;
    let script = "coracle ctl lock long --ttl=120 & while :; do
        coracle ctl lock short --ttl=2 -- sleep 1; sleep 1; done";
    let flags = ["--faults=expire-lease", "--members=1", "--ignore=two-holders"];
    let output =
        coracle_test(directory.path(), &flags)?.args(["--", "sh", "-c", script]).output()?;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(utf8_lossy(&output.stdout).contains("a lease lasts over 90 s"), "{output:?}");
    Ok(())
}

#[test]
fn coracle_fault_accepts_the_name_of_every_step() -> Result<()> {
    let directory = TempDir::new()?;
    let script = r#"for name in $(coracle test --help | sed '1,/^Faults:/d' | cut -c3-20); do
            [ $name = kill-copy ] && continue
            coracle fault $name 2>&1 | sed "s/^/$name: /"; coracle fault heal >/dev/null 2>&1
        done
        coracle fault kill-copy --copy=1 >/dev/null; echo survived"#;
    let output = coracle_test(directory.path(), &["--", "sh", "-c", script])?.output()?;
    let printed = utf8_lossy(&output.stdout);
    assert_eq!((output.status.code(), printed.lines().count()), (Some(137), 13), "{output:?}");
    let mut rejections = printed.lines().filter(|line| line.contains("Error"));
    assert!(rejections.all(|line| line.contains("lease")), "{printed}");
    Ok(())
}

#[test]
fn etcds_etcdctl_works_with_and_without_endpoints() -> Result<()> {
    let directory = TempDir::new()?;
    let installed = directory.path().join("installed");
    fs::create_dir(&installed)?;
    symlink(fs::canonicalize(programs::etcdctl(EtcdctlRelease::V35)?)?, installed.join("etcdctl"))?;
    let script = r#"etcdctl put a 1 && etcdctl --endpoints="$CORACLE_DIRECT_ENDPOINTS" get a &&
        coracle test --members=1 -- etcdctl get a"#;
    let mut command =
        coracle_test(directory.path(), &["--members=1", "--tls", "--", "sh", "-c", script])?;
    command.env("PATH", format!("{}:{}", installed.display(), env::var("PATH")?));
    command.env("ETCDCTL_ENDPOINTS", "127.0.0.1:1");
    assert_eq!(stdout_on_success(command.output()?)?, "OK\na\n1\n");
    Ok(())
}
