//! Tests point-in-time reads (`--time`) and `coracle ctl undo`.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use coracle_tests::subprocess::ChildGuard;

use super::*;

pub(super) fn revision_timestamp(cluster: &Cluster, revision: i64) -> Result<String> {
    let line = ctl(cluster, &format!("revision {revision}"))?;
    Ok(line.split_once(", ").context("a time")?.1.trim().to_owned())
}

#[test]
fn all_members_keep_the_same_timestamps_through_snapshots_and_restarts() -> Result<()> {
    let mut cluster = Cluster::start_with(
        ServerKind::Coracle,
        3,
        &["--snapshot-count=2", "--snapshot-catchup-entries=1"],
    )?;
    cluster.stop(2)?;
    cluster.wait_healthy()?;
    ctl(&cluster, "put k 2; put k 3; put k 4; put k 5; put k 6; put k 7")?;
    let time = revision_timestamp(&cluster, 3)?;
    cluster.kill(0)?;
    cluster.kill(1)?;
    let cluster = cluster.start_and_wait()?;
    for member in 0..3 {
        let responses =
            ctl_at(&cluster, member, &format!("revision --time={time}; get k --time={time}"))?;
        assert_eq!(responses, format!("3, {time}\nk\n3\n"));
    }
    let mut watch = commands::coracle_ctl()?;
    watch.args(["--endpoints", &cluster.endpoints(), "watch", "k", "--time", &time]);
    let mut watch = ChildGuard(watch.stdout(Stdio::piped()).spawn()?);
    let mut lines = BufReader::new(watch.0.stdout.take().context("the output")?).lines();
    assert_eq!(lines.nth(2).context("an event")??, "3");
    expect_error(ctl(&cluster, "get k --time=2999-01-01T00:00:00Z"), "in the future").map(drop)
}

#[test]
fn an_undo_keeps_later_writes_and_does_not_recreate_locks() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let grant =
        || anyhow::Ok(ctl(&cluster, "lease grant 5000")?[6..22].trim_start_matches('0').to_owned());
    let (alive, ended, ending) = (grant()?, grant()?, grant()?);
    ctl(
        &cluster,
        &format!(
            "put a/alive 1 --lease={alive}; put a/ended 1 --lease={ended}; put a/ending 1 \
             --lease={ending}; put a/changed 1; put a/gone 1; put a/raced 1"
        ),
    )?;
    let time = revision_timestamp(&cluster, 0)?;
    ctl(
        &cluster,
        &format!(
            "del --prefix a/; put a/changed 2; put a/new 2; put b 2; put a/lock 2 --lease={alive}; \
             lease revoke {ended}"
        ),
    )?;
    let before = revision(&cluster)?;
    let preview = ctl(&cluster, &format!("undo --prefix a/ --time={time}"))?;
    assert!(preview.contains("1 to change, 4 to create, 1 to delete, 2 to skip"), "{preview}");
    assert_eq!(revision(&cluster)?, before);
    // Copy the plan to simulate an undo that is killed after its last write.
    fs::copy(cluster.dir().join("undo.plan"), cluster.dir().join("copy"))?;

    let applied = ctl(&cluster, &format!("put a/raced 3; lease revoke {ending}; undo --apply"))?;
    assert!(applied.contains("reverted: 4, already reverted: 0, skipped: 2"), "{applied}");
    let skipped = cluster.dir().join("undo.plan.skipped");
    assert_eq!(skipped.metadata()?.permissions().mode() & 0o777, 0o600);
    let kept = fs::read_to_string(&skipped)?;
    let keys = Vec::from_iter(kept.lines().filter_map(|line| line.split('"').nth(1)));
    assert_eq!(keys, ["a/ending", "a/raced"]);
    let again = ctl(&cluster, "put a/gone 3; undo --apply --plan=copy")?;
    assert!(again.contains("reverted: 0, already reverted: 3, skipped: 3"), "{again}");
    assert!(ctl(&cluster, "del a/gone; undo --apply")?.contains("nothing left to do"));
    let keys = ctl(&cluster, "get --from-key a")?.replace('\n', " ");
    assert_eq!(keys, "a/alive 1 a/changed 1 a/lock 2 a/raced 3 b 2 ");
    assert!(ctl(&cluster, &format!("lease timetolive {alive} --keys"))?.contains("a/alive"));

    ctl(&cluster, &format!("undo --prefix a/ --time={time}"))?;
    assert_eq!(fs::read_to_string(&skipped)?, kept);
    let (other, plan) = (Cluster::start(ServerKind::Coracle, 1)?, cluster.dir().join("undo.plan"));
    expect_error(ctl(&other, &format!("undo --apply --plan={}", plan.display())), "another cluster")
        .map(drop)
}

/// Rewrites a plan as Coracle 0.7.0 saved it: in format 2, with ordinary lines for protected keys.
fn convert_to_format_2(path: &Path) -> Result<()> {
    let (mut converted, mut seed) = ("coracle undo 2\n".to_owned(), None);
    for (text, _) in fs::read_to_string(path)?.lines().filter_map(|it| it.rsplit_once(" sum=")) {
        let verb = if text.contains(" seen=0 ") { "create" } else { "change" };
        let words = text.split(' ').filter(|word| !word.starts_with("protected="));
        let text = Vec::from_iter(words).join(" ").replacen("skip", verb, 1);
        let sum = crc32c::crc32c_append(seed.unwrap_or(0), text.as_bytes());
        seed.get_or_insert(sum);
        converted += &format!("{text} sum={sum:08x}\n");
    }
    Ok(fs::write(path, converted + "end\n")?)
}

#[test]
fn an_undo_takes_no_held_key_and_revives_no_lock() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let grant = || anyhow::Ok(ctl(&cluster, "lease grant 5000")?[6..22].to_owned());
    let (one, two, three) = (grant()?, grant()?, grant()?);
    for (name, apply) in
        [("new", ""), ("forced", "--overwrite"), ("old", ""), ("both", "--overwrite")]
    {
        let values = || ctl(&cluster, &format!("get --prefix {name}/ --print-value-only"));
        let mut lock = commands::coracle_ctl()?;
        lock.args(["--endpoints", &cluster.endpoints(), "put", "--lease", &one]);
        run(lock.args([&format!("{name}/lock/{one}"), ""]))?;
        let keys = ["election/ONE", "late", "leader", "service"];
        let puts = keys.map(|key| format!("put {name}/{key} one --lease=ONE").replace("ONE", &one));
        ctl(&cluster, &puts.join("; "))?;
        let before = revision(&cluster)?;
        ctl(&cluster, &format!("del --prefix {name}/; put {name}/leader two --lease={two}"))?;

        let plan = format!("--plan={name}");
        let preview = ctl(&cluster, &format!("undo --prefix {name}/ --rev={before} {plan}"))?;
        assert!(preview.contains("2 to create, 3 to skip"), "{preview}");
        if ["old", "both"].contains(&name) {
            convert_to_format_2(&cluster.dir().join(name))?;
        }
        ctl(&cluster, &format!("put {name}/late two --lease={two}"))?;
        let applied = ctl(&cluster, &format!("undo --apply {apply} {plan}"))?;
        assert!(applied.contains("reverted: 1, already reverted: 0, skipped: 4"), "{applied}");
        assert_eq!(values()?, "two\ntwo\none\n", "{name}");
        if name != "new" {
            continue;
        }

        // The skipped file overrides only the holders that its uncommented lines name, and never
        // restores a lock.
        let (force, skipped) =
            ("undo --apply --overwrite --plan=new.skipped", cluster.dir().join("new.skipped"));
        let uncomment =
            || fs::write(&skipped, fs::read_to_string(&skipped)?.replace("# skip", "skip"));
        ctl(&cluster, &format!("{force}; put new/late three --lease={three}"))?;
        uncomment()?;
        ctl(&cluster, "undo --apply --plan=new.skipped")?;
        assert_eq!(values()?, "three\ntwo\none\n");
        ctl(&cluster, &format!("put new/late two --lease={two}"))?;
        uncomment()?;
        let forced = ctl(&cluster, force)?;
        assert!(forced.contains("took   \"new/leader\" from lease "), "{forced}");
        assert!(ctl(&cluster, force)?.contains("remove the `#`"));
        assert_eq!(values()?, "one\ntwo\none\none\n");
    }
    Ok(())
}

#[test]
fn an_interrupted_undo_from_the_backup_is_finished_with_its_plan() -> Result<()> {
    let backup = Backup::new()?;
    let cluster = backup.start_cluster(1, &[])?;
    ctl(&cluster, "put a1 v; put a2 v; del --prefix a; compaction 4")?;
    wait_for_backup(&cluster, 0)?;
    expect_error(ctl(&cluster, "undo --prefix a --rev=3"), "--from-backup")?;
    let preview = format!("undo --prefix a --rev=3 --from-backup={}", backup.address);
    ctl(&cluster, &preview)?;
    // This user may write only the second key.
    ctl(
        &cluster,
        "user add root:r; user grant-role root root; user add ann:a; role add half; user \
         grant-role ann half; role grant-permission half read a --prefix; role grant-permission \
         half readwrite a2; auth enable",
    )?;
    expect_error(ctl(&cluster, "--user=ann:a undo --apply"), "unfinished (keys denied: 1)")?;
    assert_eq!(ctl(&cluster, "--user=ann:a get --prefix a")?, "a2\nv\n");
    ctl(&cluster, "--user=root:r auth disable; put a2 later")?;
    expect_error(ctl(&cluster, &preview), "only partly applied")?;
    expect_error(ctl(&cluster, "undo --apply"), "keys with newer writes: 1")?;
    assert_eq!(ctl(&cluster, "get --prefix a")?, "a1\nv\na2\nlater\n");
    Ok(())
}

#[test]
fn a_retried_undo_needs_overwrite_for_keys_with_newer_writes() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a 1; put b 1; put c 1; put d 1; put a 2; del b; put c 2; put d 2; put e 2")?;
    ctl(&cluster, "undo a z --rev=5; del a; put b 3; put c 1; put d 3; put e 3; compaction 15")?;
    // Create the marker file that an interrupted undo leaves behind.
    fs::write(cluster.dir().join("undo.plan.begun"), "")?;
    let path = cluster.dir().join("undo.plan");
    let plan = fs::read_to_string(&path)?;
    for _ in 0..2 {
        expect_error(ctl(&cluster, "undo --apply"), "keys with newer writes: 4")?;
    }
    expect_error(ctl(&cluster, "undo --overwrite"), "needs --apply")?;
    assert_eq!(fs::read_to_string(&path)?, plan);
    fs::write(&path, plan.replace("change \"d\"", "# change \"d\""))?;
    let applied = ctl(&cluster, "undo --apply --overwrite")?;
    assert_eq!(applied, "Keys reverted: 3, already reverted: 1, skipped: 0.\n");
    assert_eq!(ctl(&cluster, "get a z")?.replace('\n', " "), "a 1 b 1 c 1 d 3 ");
    assert!(ctl(&cluster, "undo --apply")?.contains("nothing left to do"));
    Ok(())
}

#[test]
fn skipped_keys_are_kept_in_a_separate_plan_until_it_is_applied() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let first = ctl(&cluster, "put a 1; put a 2; undo a --rev=2; put a 3; undo --apply")?;
    assert!(first.contains("`undo --apply --overwrite --plan=undo.plan.skipped`"), "{first}");
    let second = ctl(&cluster, "undo a --rev=3; put a 4; undo --apply; compaction 5")?;
    assert!(second.contains("are in undo.plan.skipped-2."), "{second}");
    expect_error(ctl(&cluster, "undo --plan=undo.plan.skipped"), "has the values of skipped keys")?;
    expect_error(ctl(&cluster, "undo --apply --plan=undo.plan.skipped"), "with --overwrite")?;
    ctl(&cluster, "undo --apply --overwrite --plan=undo.plan.skipped")?;
    assert_eq!(ctl(&cluster, "get a")?, "a\n1\n");
    assert!(!cluster.dir().join("undo.plan.skipped").exists());

    let second = cluster.dir().join("undo.plan.skipped-2");
    let whole = fs::read_to_string(&second)?;
    fs::write(&second, whole.replace("change \"a\"", "# change \"a\""))?;
    ctl(&cluster, "undo --apply --overwrite --plan=undo.plan.skipped-2")?;
    assert!(fs::read_to_string(&second)?.contains("# change \"a\""));
    Ok(())
}

#[test]
fn a_failed_preview_removes_the_previous_plan() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put k 1; put k 2; compaction 3; put new v")?;
    for failing in ["k --rev=2", "k --time=1h", "k --time=soon", "k --rev=x", "k --tmie=1h", "k"] {
        ctl(&cluster, "undo new --rev=3")?;
        expect_error(ctl(&cluster, &format!("undo {failing}")), "Error")?;
        expect_error(ctl(&cluster, "undo --apply"), "cannot open the plan").context(failing)?;
    }
    Ok(())
}

#[test]
fn a_commented_out_line_or_an_oversized_value_does_not_block_other_keys() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    for (key, bytes) in [("a", 1), ("b", 20_000), ("c", 1_000_000), ("d", 1), ("e", 1)] {
        let value = cluster.dir().join("value");
        fs::write(&value, "v".repeat(bytes))?;
        let mut put = commands::coracle_ctl()?;
        run(put.args(["--endpoints", &cluster.endpoints(), "put", key]).stdin(File::open(value)?))?;
    }
    ctl(&cluster, "del a z --range; undo a z --rev=6")?;
    // The first large value exceeds this limit, and the second also exceeds gRPC's message limit.
    cluster.stop(0)?;
    cluster.add_flags(&["--max-request-bytes=10000"]);
    let cluster = cluster.start_and_wait()?;
    let plan = cluster.dir().join("undo.plan");
    assert_eq!(plan.metadata()?.permissions().mode() & 0o777, 0o600);
    let edit = |from, to| fs::write(&plan, fs::read_to_string(&plan)?.replace(from, to));
    edit("create \"e\"", "create \"f\"")?;
    expect_error(ctl(&cluster, "undo --apply"), "line 8 of the plan")?;
    assert_eq!(revision(&cluster)?, 7);
    edit("create \"f\"", "# ")?;
    expect_error(ctl(&cluster, "undo --apply"), "values too large: 2")?;
    assert_eq!(ctl(&cluster, "get a z")?, "a\nv\nd\nv\n");
    Ok(())
}

/// Runs an undo that reverts the key `a` to 1. Before the undo reads the key back to verify it,
/// calls `interfere` until that has changed the key. Returns the undo's report and whether the undo
/// succeeded.
fn undo_with_concurrent_write(
    cluster: &Cluster,
    interfere: impl Fn() -> Result<bool>,
) -> Result<(String, bool)> {
    // The output line for this long key fills the pipe, so the undo blocks until its output is
    // read.
    let long = "z".repeat(100_000);
    ctl(cluster, &format!("put a 1; put {long} 1; del --from-key a"))?;
    ctl(cluster, &format!("undo a {{ --rev=3; put {long} 2"))?;
    let mut apply = commands::coracle_ctl()?;
    apply.current_dir(cluster.dir()).args(["--endpoints", &cluster.endpoints()]);
    let mut apply = ChildGuard(apply.args(["undo", "--apply"]).stdout(Stdio::piped()).spawn()?);
    eventually("the key", interfere)?;
    let report = std::io::read_to_string(apply.0.stdout.take().context("the output")?)?;
    Ok((report, apply.0.wait()?.success()))
}

#[test]
fn undo_reports_a_concurrent_delete_and_keeps_its_plan() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let (report, has_succeeded) =
        undo_with_concurrent_write(&cluster, || Ok(ctl(&cluster, "del a")? == "1\n"))?;
    assert!(report.contains("gone   \"a\": it was deleted again") && !has_succeeded);
    assert!(
        report.contains("reverted: 0, already reverted: 0, skipped: 1, changed again: 1."),
        "{report}"
    );
    expect_error(ctl(&cluster, "undo --apply"), "keys with newer writes: 1")?;
    assert_eq!(ctl(&cluster, "get a")?, "a\n1\n");
    Ok(())
}

#[test]
fn undo_saves_the_old_value_of_a_concurrently_written_key() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let (report, _) = undo_with_concurrent_write(&cluster, || {
        Ok(ctl(&cluster, "put a 2 --ignore-lease").is_ok())
    })?;
    assert!(report.contains("newer  \"a\": it was written after the undo"));
    ctl(&cluster, "undo --apply --overwrite --plan=undo.plan.skipped")?;
    assert_eq!(ctl(&cluster, "get a")?, "a\n1\n");
    Ok(())
}

#[test]
fn a_local_time_is_shown_in_its_zone_and_an_unknown_zone_is_rejected() -> Result<()> {
    let in_zone = |zone: &str| {
        let mut command = commands::isolated(programs::coracle()?);
        command.env("TZ", zone).args(["utl", "backup", "restore", "none", "--snapshot=none"]);
        run(command.arg("--time=2026-07-01 12:00"))
    };
    expect_error(in_zone("Europe/Berlin"), "is read as Wed 2026-07-01 12:00:00.000 CEST (+02:00)")?;
    expect_error(in_zone("Europe/Nowhere"), "TZ=Europe/Nowhere is not a known time zone").map(drop)
}
