//! Tests the tools that read a stopped member's files: `inspect`, `diff` and `snapshot status`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir, http_get};
use coracle_tests::commands::{coracle_ctl, run};
use coracle_tests::released::archive::{read, unpack};
use coracle_tests::released::{CLUSTER, KILLED, SINGLE, STOPPED, stored_term_and_data};
use coracle_tests::wait::eventually;
use serde_json::{Value, json};

use crate::snapshots::coracle_utl;

const DATABASE_FILE: &str = "member/snap/db-0000000000000001";
const VALUE_FILE: &str = "member/snap/values-0000000000000001";

fn ctl(cluster: &Cluster, words: &[&str]) -> Result<String> {
    run(coracle_ctl()?.args(["--endpoints", &cluster.endpoint(0)]).args(words))
}

#[derive(Debug)]
struct CommandOutput {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

/// Runs `coracle utl` in `dir` with the arguments in `line`.
fn utl(dir: &Path, line: &str) -> Result<CommandOutput> {
    let output = coracle_utl()?.args(line.split(' ')).current_dir(dir).output()?;
    let stdout = String::from_utf8(output.stdout)?;
    Ok(CommandOutput {
        code: output.status.code(),
        stdout,
        stderr: String::from_utf8(output.stderr)?,
    })
}

fn utl_json(dir: &Path, line: &str) -> Result<Value> {
    let result = utl(dir, &format!("{line} -w json"))?;
    ensure!(result.code == Some(0), "{line}: {result:?}");
    Ok(serde_json::from_str(&result.stdout)?)
}

fn expect_failure(dir: &Path, line: &str, code: i32, reason: &str) -> Result<()> {
    let result = utl(dir, line)?;
    ensure!(result.code == Some(code) && result.stderr.contains(reason), "{line}: {result:?}");
    ensure!(result.stdout.is_empty(), "{line}: {result:?}");
    Ok(())
}

fn expect_no_diff(dir: &Path, sources: &str) -> Result<()> {
    let result = utl(dir, &format!("diff {sources}"))?;
    ensure!(result.code == Some(0) && result.stdout.contains("\nequal: "), "{sources}: {result:?}");
    Ok(())
}

#[derive(PartialEq)]
struct FileState {
    content: Option<Vec<u8>>,
    modified: SystemTime,
}

/// Returns the content and modification time of `path` and everything under it.
fn read_tree(path: &Path) -> Result<BTreeMap<PathBuf, FileState>> {
    let content = path.is_file().then(|| fs::read(path)).transpose()?;
    let own = FileState { content, modified: path.metadata()?.modified()? };
    let mut all = BTreeMap::from([(path.to_owned(), own)]);
    for entry in fs::read_dir(path).into_iter().flatten() {
        all.append(&mut read_tree(&entry?.path())?);
    }
    Ok(all)
}

/// Stops the only member, copies its directory to `name`, and starts it again.
fn copy_data_dir(cluster: &mut Cluster, name: &str) -> Result<()> {
    cluster.stop(0)?;
    copy_dir(&cluster.data_dir(0), &cluster.dir().join(name))?;
    cluster.restart(0)?;
    cluster.wait_healthy()
}

#[test]
fn inspect_includes_writes_that_are_only_in_the_wal() -> Result<()> {
    let elsewhere = tempfile::tempdir()?;
    let wal = format!("--wal-dir={}", elsewhere.path().display());
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&wal])?;
    let dir = &cluster.dir().to_owned();
    ctl(&cluster, &["put", "a", "1"])?;
    copy_data_dir(&mut cluster, "killed")?;
    ctl(&cluster, &["put", "b", &"large".repeat(1_000)])?;
    ctl(&cluster, &["put", "a", "2"])?;
    ctl(&cluster, &["compact", "3"])?;
    let header = serde_json::from_str::<Value>(&ctl(&cluster, &["get", "a", "-w", "json"])?)?;
    let header = &header["header"];
    let running = cluster.data_dir(0).display().to_string();
    for line in [format!("inspect {running}"), format!("snapshot status {running}/{DATABASE_FILE}")]
    {
        expect_failure(dir, &format!("{line} --timeout=1ms"), 1, "stop the member first")?;
    }
    // Combine the older database copy with the newer WAL, to simulate a crash before the backend
    // has flushed.
    cluster.kill(0)?;
    let before = [read_tree(&dir.join("killed"))?, read_tree(elsewhere.path())?];

    let found = utl_json(dir, &format!("inspect killed {wal}"))?;
    let hex = |name: &str| header[name].as_u64().map(|id| format!("{id:x}"));
    let expected = json!({
        "name": cluster.name(0), "member_id": hex("member_id"), "cluster_id": hex("cluster_id"),
        "term": header["raft_term"], "revision": 4, "compact_revision": 3, "keys": 2,
        "uncommitted_entries": 0, "last_log_index": found["committed_index"],
    });
    for (name, value) in expected.as_object().context("an object")? {
        ensure!(found[name] == *value, "{name} is not {value} in {found}");
    }
    ensure!(found["applied_index"].as_u64() < found["committed_index"].as_u64(), "{found}");
    let time = found["last_write"].as_str().context("a time")?;
    let text = utl(dir, &format!("inspect killed {wal}"))?.stdout;
    ensure!(text.ends_with(&format!("keys:             2\nlast write:       {time}\n")), "{text}");
    ensure!(utl_json(dir, &format!("snapshot status killed/{DATABASE_FILE}"))?["revision"] == 2);
    let log = elsewhere.path().display();
    expect_no_diff(dir, &format!("killed {running} --first-wal-dir={log} --second-wal-dir={log}"))?;
    expect_failure(dir, "inspect killed", 1, "Pass the member's --wal-dir")?;
    expect_failure(dir, "diff killed killed", 2, "Pass the member's --wal-dir")?;
    let after = [read_tree(&dir.join("killed"))?, read_tree(elsewhere.path())?];
    ensure!(before == after, "the files have changed");
    Ok(())
}

#[test]
fn an_uncommitted_entry_is_counted_but_not_applied() -> Result<()> {
    // The leader must not have stepped down when the put arrives.
    let mut cluster = Cluster::start(ServerKind::Coracle, 2)?;
    ctl(&cluster, &["put", "a", "1"])?;
    let leads = |index: &usize| {
        let metrics = http_get(&cluster.client_address(*index), "/metrics");
        metrics.is_ok_and(|text| text.contains("etcd_server_is_leader 1\n"))
    };
    let leader = (0..2).find(leads).context("a leader")?;
    cluster.kill(1 - leader)?;
    let mut put = coracle_ctl()?;
    put.args(["--endpoints", &cluster.endpoint(leader), "put", "alone", "1"]);
    let mut put = put.stderr(Stdio::null()).spawn()?;
    let has_entry = |file: &FileState| {
        file.content.as_ref().is_some_and(|bytes| bytes.windows(5).any(|it| it == b"alone"))
    };
    let log = cluster.data_dir(leader).join("member/wal");
    eventually("the entry in the log", || Ok(read_tree(&log)?.values().any(has_entry)))?;
    put.kill()?;
    put.wait()?;
    cluster.stop(leader)?;
    let found = utl_json(&cluster.data_dir(leader), "inspect .")?;
    ensure!(found["revision"] == 2 && found["keys"] == 1, "{found}");
    let number = |name: &str| found[name].as_u64().unwrap_or_default();
    ensure!(number("uncommitted_entries") > 0, "{found}");
    ensure!(number("committed_index") + number("uncommitted_entries") == number("last_log_index"));
    Ok(())
}

#[test]
fn diff_lists_keys_leases_users_and_roles() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let dir = &cluster.dir().to_owned();
    for key in ["changed", "deleted", "same", "written again"] {
        ctl(&cluster, &["put", key, "secret"])?;
    }
    ctl(&cluster, &["user", "add", "eve:one"])?;
    copy_data_dir(&mut cluster, "old")?;
    let granted = ctl(&cluster, &["lease", "grant", "9000"])?;
    let lease = granted.split(' ').nth(1).context("an ID")?;
    ctl(&cluster, &["put", "changed", "other\n", "--lease", lease])?;
    ctl(&cluster, &["del", "deleted"])?;
    ctl(&cluster, &["put", "new\n\x1b[2J\"", "1"])?;
    ctl(&cluster, &["put", "written again", "secret"])?;
    ctl(&cluster, &["role", "add", "reader"])?;
    ctl(&cluster, &["user", "grant-role", "eve", "reader"])?;
    ctl(&cluster, &["snapshot", "save", &dir.join("new.db").to_string_lossy()])?;
    cluster.stop(0)?;

    let result = utl(dir, "diff old new.db")?;
    let expected = format!(
        r#"first: "old" (data directory), revision 5, keys 4
second: "new.db" (snapshot), revision 9, keys 4
key "changed": other value, mod_revision 2 / 6, version 1 / 2, lease none / {lease}
key "deleted": only in first, mod_revision 3
key "new\n\x1b[2J\"": only in second, mod_revision 8
key "written again": mod_revision 5 / 9, version 1 / 2
lease {lease}: only in second, ttl 9000
user "eve": other roles
role "reader": only in second
store: revision 5 / 9
different: keys only in first 1, only in second 1, different 2, equal 1; other differences 4
"#
    );
    ensure!(
        result.code == Some(1) && result.stdout == expected && result.stderr.is_empty(),
        "{result:#?}"
    );
    let values = utl(dir, "diff old new.db --values")?.stdout;
    ensure!(values.contains(r#"key "changed": value "secret" / "other\n", mod"#), "{values}");
    let lines = utl(dir, "diff old new.db -w json")?.stdout;
    let lines: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    ensure!(lines[2]["differs_in"] == json!(["value", "mod_revision", "version", "lease"]));
    ensure!(lines[2]["name"] == "Y2hhbmdlZA==" && lines[2]["first"].get("value").is_none());
    ensure!(lines.len() == 11 && lines[10]["is_equal"] == false, "{lines:?}");

    expect_no_diff(dir, &format!("new.db {}", cluster.data_dir(0).display()))?;
    let mut corrupt = fs::read(dir.join("new.db"))?;
    corrupt[5_000] ^= 1;
    fs::write(dir.join("damaged.db"), corrupt)?;
    expect_failure(dir, "diff old damaged.db", 2, "expected sha256")?;
    expect_failure(dir, "diff old nothing", 2, "no such file")?;
    expect_failure(dir, "diff old .", 2, "it has no member subdirectory")?;
    expect_failure(dir, "diff old old --bogus", 2, "unknown flag")?;
    expect_failure(dir, "diff old", 128, "exactly two arguments")
}

#[test]
fn a_quarantined_database_can_be_read_and_restored() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let dir = &cluster.dir().to_owned();
    ctl(&cluster, &["put", "small", "a small value"])?;
    ctl(&cluster, &["put", "large", &"large".repeat(1_000)])?;
    copy_data_dir(&mut cluster, "old")?;
    for path in ["old", "old/member/snap/db", &format!("old/{DATABASE_FILE}")] {
        let status = utl_json(dir, &format!("snapshot status {path}"))?;
        ensure!(status["revision"] == 3 && status["totalKey"] == 2, "{path}: {status}");
    }
    // The member is running and holds this directory's lock.
    let snap = cluster.data_dir(0).join("member/snap").display().to_string();
    let quarantined = format!("{snap}/damaged-db-0000000000000001.2");
    fs::copy(dir.join("old").join(DATABASE_FILE), &quarantined)?;
    let values = format!("{snap}/damaged-values-0000000000000001.2");
    expect_failure(
        dir,
        &format!("diff old {quarantined}"),
        2,
        &format!("put it back as {values}"),
    )?;
    fs::copy(dir.join("old").join(VALUE_FILE), values)?;
    expect_no_diff(dir, &format!("old {quarantined}"))?;
    ensure!(utl_json(dir, &format!("snapshot status {quarantined}"))?["revision"] == 3);

    let mut bytes = fs::read(&quarantined)?;
    while let Some(at) = bytes.windows(13).position(|it| it == b"a small value") {
        bytes[at] ^= 1;
    }
    fs::write(&quarantined, &bytes)?;
    let restore = format!("snapshot restore {quarantined} --skip-hash-check --data-dir");
    expect_failure(dir, &format!("diff old {quarantined}"), 2, &restore)?;
    ensure!(utl(dir, &format!("{restore} rescued"))?.code == Some(3));
    let result = utl(dir, "diff old rescued")?;
    ensure!(result.stdout.contains("key \"small\": only in first"), "{result:?}");
    ensure!(result.stdout.contains("different 0, equal 1;"), "{result:?}");
    fs::write(dir.join("old").join(DATABASE_FILE), bytes)?;
    expect_failure(dir, "inspect old", 1, "--skip-hash-check")
}

#[test]
fn inspect_reads_data_directories_of_past_releases_without_changing_them() -> Result<()> {
    let releases = [
        ("data/released/format-1", &[SINGLE, CLUSTER][..]),
        ("data/released/0387762", &[SINGLE, CLUSTER, STOPPED, KILLED][..]),
        ("data/released/3637d15", &[SINGLE, CLUSTER, STOPPED, KILLED][..]),
    ];
    for (release, clusters) in releases {
        let release = Path::new(release);
        let dir = tempfile::tempdir()?;
        let dir = dir.path();
        for cluster in clusters {
            unpack(&release.join(cluster.name), &dir.join(cluster.name))?;
            let before = read_tree(dir)?;
            let (_, data) = stored_term_and_data(release, cluster)?;
            let mut newest = 0;
            for name in cluster.voters {
                let found = utl_json(dir, &format!("inspect {}/{name}", cluster.name))?;
                ensure!(found["name"] == *name && found["last_write"].is_null(), "{found}");
                // After a kill, a member may not know that its last entries are committed.
                let revision = found["revision"].as_u64().context("a revision")?;
                let further = found["uncommitted_entries"].as_u64().context("a number")?;
                let stated = |revision| data.starts_with(&format!("revision {revision},"));
                ensure!((revision..=revision + further).any(stated), "{found}\n{data}");
                newest = newest.max(revision);
            }
            ensure!(newest > 300 && read_tree(dir)? == before, "{}", cluster.name);
        }
        fs::write(dir.join("snapshot.db"), read(&release.join("snapshot.db.gz"))?)?;
        expect_no_diff(dir, "alone/default snapshot.db")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn only_the_database_of_an_etcd_data_directory_is_read() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    let dir = &cluster.dir().to_owned();
    ctl(&cluster, &["put", "a", "1"])?;
    cluster.stop(0)?;
    copy_dir(&cluster.data_dir(0), &dir.join("etcd"))?;
    expect_failure(dir, "inspect etcd", 1, "read that file, etcd/member/snap/db,")?;
    cluster.migrate_to(ServerKind::Coracle)?;
    cluster.stop(0)?;
    expect_no_diff(dir, &format!("etcd/member/snap/db {}", cluster.data_dir(0).display()))
}
