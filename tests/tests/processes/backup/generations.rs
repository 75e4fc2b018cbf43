//! Tests a cluster with several backup generations, some of which cannot be read.

use super::bucket::{Bucket, BucketAction};
use super::s3::{DENIED, put_and_back_up, start_bucket};
use super::*;

/// A backup with two generations. The key `k` is `old` at revision 2 in the first, and `new` at
/// revision 4 in the second.
struct TwoGenerations {
    bucket: Bucket,
    backup: Backup,
    cluster: Cluster,
    old_generation: String,
    new_generation: String,
}

impl TwoGenerations {
    fn new() -> Result<TwoGenerations> {
        let (bucket, backup) = start_bucket()?;
        let cluster = backup.start_cluster(1, &[])?;
        put_and_back_up(&cluster, "old")?;
        put_and_back_up(&cluster, "between")?;
        ctl(&cluster, "backup end")?;
        put_and_back_up(&cluster, "new")?;
        let name = |generation: &Value| generation["history"].as_str().map(str::to_owned);
        let names = Vec::from_iter(backup.generations()?.iter().filter_map(name));
        let [old, new] = <[String; 2]>::try_from(names).map_err(|all| anyhow!("{all:?}"))?;
        Ok(TwoGenerations { bucket, backup, cluster, old_generation: old, new_generation: new })
    }

    fn deny_downloads(&self, prefix: &str) {
        let prefix = format!("of/{prefix}");
        self.bucket.set_rule(move |request| {
            if request.method == "GET" && request.key.starts_with(&prefix) {
                DENIED
            } else {
                BucketAction::Serve
            }
        });
    }

    /// Runs a restore, which must succeed, and returns its stdout and stderr.
    fn restore(&self, flags: &str) -> Result<String> {
        let dir = TempDir::new()?;
        let line = format!("restore {flags} --snapshot={}/db", dir.path().display());
        let output = self.backup.command(&line)?.output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), text);
        Ok(text)
    }
}

#[test]
fn list_restore_and_undo_work_across_a_clusters_generations() -> Result<()> {
    let two = TwoGenerations::new()?;
    let TwoGenerations { backup, cluster, old_generation: old, new_generation: new, .. } = &two;
    assert!(backup.utl("list")?.contains(&format!("continued:  by {new}")));
    let end = two.restore("")?;
    assert!(end.contains("revision 4") && end.contains(new) && !end.contains("Warning"), "{end}");
    for flags in ["--rev=2".to_owned(), format!("--history={old}")] {
        let text = two.restore(&flags)?;
        assert!(text.contains(&format!("the later generation {new} continues {old}")), "{text}");
    }
    ctl(cluster, "compaction 4")?;
    let mut undo = commands::isolated("env");
    undo.args(&backup.env_vars).arg(programs::coracle()?).current_dir(cluster.dir());
    undo.args(["ctl", "--endpoints", &cluster.endpoints(), "undo", "k", "--rev=2"]);
    run(undo.args(["--from-backup", &backup.address]))?;
    assert!(ctl(cluster, "undo --apply; get k")?.ends_with("k\nold\n"));
    Ok(())
}

#[test]
fn an_unreadable_generation_is_skipped_only_if_it_has_a_successor() -> Result<()> {
    let mut two = TwoGenerations::new()?;
    two.cluster.kill(0)?;
    let TwoGenerations { backup, old_generation: old, new_generation: new, .. } = &two;
    for part in [old.clone(), format!("{old}/snapshot")] {
        two.deny_downloads(&part);
        assert!(backup.utl("list")?.contains(new) && two.restore("")?.contains("revision 4"));
        expect_error(two.restore("--rev=2"), "cannot be read")?;
        let verified = backup.command("verify")?.output()?;
        let (checked, errors) = (String::from_utf8(verified.stdout)?, verified.stderr);
        assert!(!verified.status.success() && checked.contains("restored (keys: 1"), "{checked}");
        assert!(String::from_utf8(errors)?.contains(old));
    }

    two.deny_downloads(new);
    expect_error(backup.utl("list"), "missing or corrupt")?;
    expect_error(two.restore(""), &format!("the generation {new} cannot be read"))?;
    let text = two.restore(&format!("--history={old}"))?;
    assert!(text.contains(&format!("{new} may have newer writes")), "{text}");

    fs::remove_dir_all(two.cluster.data_dir(0))?;
    two.cluster.add_flags(&["--start-from-backup"]);
    two.cluster.restart(0)?;
    eventually("the wait", || Ok(two.cluster.logs().contains("cannot be read")))?;
    two.deny_downloads(&two.old_generation);
    two.cluster.wait_healthy()?;
    assert_eq!(ctl(&two.cluster, "get k")?, "k\nnew\n");
    Ok(())
}
