//! `coracle ctl` does not endanger an old etcd, and `coracle utl` drops no argument.

use std::io::Write;
use std::process::Stdio;

use anyhow::{Context, Result};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::{commands, programs};

/// etcd 3.5.1 crashes if a transaction that bypasses its log is cancelled.
#[test]
#[ignore = "needs etcd"]
fn a_read_only_transaction_goes_through_the_log_of_an_affected_etcd() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Etcd, 1)?;
    let ctl = |line: &str, input: &str| -> Result<String> {
        let mut command = commands::coracle_ctl()?;
        command.args(["--endpoints", &cluster.endpoints()]).args(line.split(' '));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        child.stdin.take().context("a pipe")?.write_all(input.as_bytes())?;
        Ok(String::from_utf8(child.wait_with_output()?.stdout)?)
    };
    let index = || -> Result<u64> {
        Ok(ctl("endpoint status", "")?.split(", ").nth(7).context("no index")?.parse()?)
    };
    ctl("put a 1", "")?;
    for (input, output) in [
        ("\nget a\n\n\n", "SUCCESS\n\na\n1\n"),
        ("\n\nget a\n\n", "SUCCESS\n"),
        ("ver(\"a\") = \"7\"\n\nget a\n\nget a\n\n", "FAILURE\n\na\n1\n"),
    ] {
        let before = index()?;
        assert_eq!(ctl("txn", input)?, output);
        assert!(index()? > before, "{input:?}");
    }
    Ok(())
}

#[test]
fn lock_does_not_take_a_flag_of_its_command_as_its_own() -> Result<()> {
    for line in ["lock job df -h", "lock --ttl 5 job psql --help", "lock job sh -c true"] {
        let output = commands::coracle_ctl()?.args(line.split(' ')).output()?;
        assert_eq!(output.status.code(), Some(1), "{line}");
        assert!(String::from_utf8(output.stderr)?.contains("NAME -- COMMAND"), "{line}");
    }
    commands::run(commands::coracle_ctl()?.args(["lock", "job", "-h"])).map(drop)
}

#[test]
fn utl_rejects_arguments_that_it_would_ignore() -> Result<()> {
    for (line, error) in [
        ("defrag --data-dir my dir", "unexpected argument \"dir\""),
        ("to-etcd --data-dir=none --dry-run false", "unexpected argument \"false\""),
        ("snapshot restroe a.db", "unknown command \"restroe\""),
        ("backup restore none --snapshot=a.db --name=a", "--name has no effect"),
        ("snapshot restore a.db --data-dir=", "--data-dir is empty"),
    ] {
        let mut command = commands::isolated(programs::coracle()?);
        let output = command.arg("utl").args(line.split(' ')).output()?;
        assert!(!output.status.success(), "{line}");
        assert!(String::from_utf8(output.stderr)?.contains(error), "{line}");
    }
    Ok(())
}
