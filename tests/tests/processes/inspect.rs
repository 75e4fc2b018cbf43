//! Tests the tools that read a stopped member's files: `inspect`, `diff` and `snapshot status`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, Kind, copy_folder, http_get};
use coracle_tests::commands::coracle_ctl;
use coracle_tests::released::archive::{read, unpack};
use coracle_tests::released::{ALONE, CLUSTER, KILLED, STOPPED, stored_term_and_data};
use coracle_tests::wait::eventually;
use serde_json::{Value, json};

use crate::snapshots::{coracle_utl, run};

const DATABASE: &str = "member/snap/db-0000000000000001";
const VALUES: &str = "member/snap/values-0000000000000001";

fn ctl(cluster: &Cluster, words: &[&str]) -> Result<String> {
    run(coracle_ctl()?.args(["--endpoints", &cluster.endpoint(0)]).args(words))
}

#[derive(Debug)]
struct Said {
    code: Option<i32>,
    out: String,
    error: String,
}

/// Runs `coracle utl` with the words of `line` in `folder`.
fn utl(folder: &Path, line: &str) -> Result<Said> {
    let output = coracle_utl()?.args(line.split(' ')).current_dir(folder).output()?;
    let out = String::from_utf8(output.stdout)?;
    Ok(Said { code: output.status.code(), out, error: String::from_utf8(output.stderr)? })
}

fn as_json(folder: &Path, line: &str) -> Result<Value> {
    let said = utl(folder, &format!("{line} -w json"))?;
    ensure!(said.code == Some(0), "{line}: {said:?}");
    Ok(serde_json::from_str(&said.out)?)
}

fn expect_refusal(folder: &Path, line: &str, code: i32, reason: &str) -> Result<()> {
    let said = utl(folder, line)?;
    ensure!(said.code == Some(code) && said.error.contains(reason), "{line}: {said:?}");
    ensure!(said.out.is_empty(), "{line}: {said:?}");
    Ok(())
}

fn expect_equal(folder: &Path, sources: &str) -> Result<()> {
    let said = utl(folder, &format!("diff {sources}"))?;
    ensure!(said.code == Some(0) && said.out.contains("\nequal: "), "{sources}: {said:?}");
    Ok(())
}

#[derive(PartialEq)]
struct Stored {
    content: Option<Vec<u8>>,
    modified: SystemTime,
}

/// All files and folders from `path` on.
fn stored(path: &Path) -> Result<BTreeMap<PathBuf, Stored>> {
    let content = path.is_file().then(|| fs::read(path)).transpose()?;
    let own = Stored { content, modified: path.metadata()?.modified()? };
    let mut all = BTreeMap::from([(path.to_owned(), own)]);
    for entry in fs::read_dir(path).into_iter().flatten() {
        all.append(&mut stored(&entry?.path())?);
    }
    Ok(all)
}

/// Stops the only member, copies its directory to `name`, and starts it again.
fn keep_copy(cluster: &mut Cluster, name: &str) -> Result<()> {
    cluster.stop(0)?;
    copy_folder(&cluster.data_dir(0), &cluster.folder().join(name))?;
    cluster.restart(0)?;
    cluster.wait_healthy()
}

#[test]
fn a_killed_member_is_described_with_the_writes_that_only_its_log_has() -> Result<()> {
    let elsewhere = tempfile::tempdir()?;
    let wal = format!("--wal-dir={}", elsewhere.path().display());
    let mut cluster = Cluster::start_with(Kind::Coracle, 1, &[&wal])?;
    let folder = &cluster.folder().to_owned();
    ctl(&cluster, &["put", "a", "1"])?;
    keep_copy(&mut cluster, "killed")?;
    ctl(&cluster, &["put", "b", &"large".repeat(1_000)])?;
    ctl(&cluster, &["put", "a", "2"])?;
    ctl(&cluster, &["compact", "3"])?;
    let header = serde_json::from_str::<Value>(&ctl(&cluster, &["get", "a", "-w", "json"])?)?;
    let header = &header["header"];
    let running = cluster.data_dir(0).display().to_string();
    for line in [format!("inspect {running}"), format!("snapshot status {running}/{DATABASE}")] {
        expect_refusal(folder, &format!("{line} --timeout=1ms"), 1, "stop the member first")?;
    }
    // The copy's database with the later log is what a kill before a flush leaves.
    cluster.kill(0)?;
    let before = [stored(&folder.join("killed"))?, stored(elsewhere.path())?];

    let found = as_json(folder, &format!("inspect killed {wal}"))?;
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
    let text = utl(folder, &format!("inspect killed {wal}"))?.out;
    ensure!(text.ends_with(&format!("keys:             2\nlast write:       {time}\n")), "{text}");
    ensure!(as_json(folder, &format!("snapshot status killed/{DATABASE}"))?["revision"] == 2);
    let log = elsewhere.path().display();
    expect_equal(
        folder,
        &format!("killed {running} --first-wal-dir={log} --second-wal-dir={log}"),
    )?;
    expect_refusal(folder, "inspect killed", 1, "Pass the member's --wal-dir")?;
    expect_refusal(folder, "diff killed killed", 2, "Pass the member's --wal-dir")?;
    let after = [stored(&folder.join("killed"))?, stored(elsewhere.path())?];
    ensure!(before == after, "the files have changed");
    Ok(())
}

#[test]
fn an_entry_without_a_majority_is_counted_and_not_applied() -> Result<()> {
    // The leader must still lead when the put arrives.
    let mut cluster = Cluster::start(Kind::Coracle, 2)?;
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
    let has_entry = |file: &Stored| {
        file.content.as_ref().is_some_and(|bytes| bytes.windows(5).any(|it| it == b"alone"))
    };
    let log = cluster.data_dir(leader).join("member/wal");
    eventually("the entry in the log", || Ok(stored(&log)?.values().any(has_entry)))?;
    put.kill()?;
    put.wait()?;
    cluster.stop(leader)?;
    let found = as_json(&cluster.data_dir(leader), "inspect .")?;
    ensure!(found["revision"] == 2 && found["keys"] == 1, "{found}");
    let number = |name: &str| found[name].as_u64().unwrap_or_default();
    ensure!(number("uncommitted_entries") > 0, "{found}");
    ensure!(number("committed_index") + number("uncommitted_entries") == number("last_log_index"));
    Ok(())
}

#[test]
fn diff_lists_keys_leases_users_and_roles() -> Result<()> {
    let mut cluster = Cluster::start(Kind::Coracle, 1)?;
    let folder = &cluster.folder().to_owned();
    for key in ["changed", "deleted", "same", "written again"] {
        ctl(&cluster, &["put", key, "secret"])?;
    }
    ctl(&cluster, &["user", "add", "eve:one"])?;
    keep_copy(&mut cluster, "old")?;
    let granted = ctl(&cluster, &["lease", "grant", "9000"])?;
    let lease = granted.split(' ').nth(1).context("an ID")?;
    ctl(&cluster, &["put", "changed", "other\n", "--lease", lease])?;
    ctl(&cluster, &["del", "deleted"])?;
    ctl(&cluster, &["put", "new\n\x1b[2J\"", "1"])?;
    ctl(&cluster, &["put", "written again", "secret"])?;
    ctl(&cluster, &["role", "add", "reader"])?;
    ctl(&cluster, &["user", "grant-role", "eve", "reader"])?;
    ctl(&cluster, &["snapshot", "save", &folder.join("new.db").to_string_lossy()])?;
    cluster.stop(0)?;

    let said = utl(folder, "diff old new.db")?;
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
    ensure!(said.code == Some(1) && said.out == expected && said.error.is_empty(), "{said:#?}");
    let values = utl(folder, "diff old new.db --values")?.out;
    ensure!(values.contains(r#"key "changed": value "secret" / "other\n", mod"#), "{values}");
    let lines = utl(folder, "diff old new.db -w json")?.out;
    let lines: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    ensure!(lines[2]["differs_in"] == json!(["value", "mod_revision", "version", "lease"]));
    ensure!(lines[2]["name"] == "Y2hhbmdlZA==" && lines[2]["first"].get("value").is_none());
    ensure!(lines.len() == 11 && lines[10]["is_equal"] == false, "{lines:?}");

    expect_equal(folder, &format!("new.db {}", cluster.data_dir(0).display()))?;
    let mut damaged = fs::read(folder.join("new.db"))?;
    damaged[5_000] ^= 1;
    fs::write(folder.join("damaged.db"), damaged)?;
    expect_refusal(folder, "diff old damaged.db", 2, "expected sha256")?;
    expect_refusal(folder, "diff old nothing", 2, "no such file")?;
    expect_refusal(folder, "diff old .", 2, "it has no member subdirectory")?;
    expect_refusal(folder, "diff old old --bogus", 2, "unknown flag")?;
    expect_refusal(folder, "diff old", 128, "exactly two arguments")
}

#[test]
fn a_database_that_was_set_aside_can_be_read_and_restored() -> Result<()> {
    let mut cluster = Cluster::start(Kind::Coracle, 1)?;
    let folder = &cluster.folder().to_owned();
    ctl(&cluster, &["put", "small", "a small value"])?;
    ctl(&cluster, &["put", "large", &"large".repeat(1_000)])?;
    keep_copy(&mut cluster, "old")?;
    for path in ["old", "old/member/snap/db", &format!("old/{DATABASE}")] {
        let status = as_json(folder, &format!("snapshot status {path}"))?;
        ensure!(status["revision"] == 3 && status["totalKey"] == 2, "{path}: {status}");
    }
    // The member runs, and holds the lock of this folder.
    let snap = cluster.data_dir(0).join("member/snap").display().to_string();
    let aside = format!("{snap}/damaged-db-0000000000000001.2");
    fs::copy(folder.join("old").join(DATABASE), &aside)?;
    let values = format!("{snap}/damaged-values-0000000000000001.2");
    expect_refusal(folder, &format!("diff old {aside}"), 2, &format!("put it back as {values}"))?;
    fs::copy(folder.join("old").join(VALUES), values)?;
    expect_equal(folder, &format!("old {aside}"))?;
    ensure!(as_json(folder, &format!("snapshot status {aside}"))?["revision"] == 3);

    let mut bytes = fs::read(&aside)?;
    while let Some(at) = bytes.windows(13).position(|it| it == b"a small value") {
        bytes[at] ^= 1;
    }
    fs::write(&aside, &bytes)?;
    let restore = format!("snapshot restore {aside} --skip-hash-check --data-dir");
    expect_refusal(folder, &format!("diff old {aside}"), 2, &restore)?;
    ensure!(utl(folder, &format!("{restore} rescued"))?.code == Some(0));
    let said = utl(folder, "diff old rescued")?;
    ensure!(said.out.contains("key \"small\": only in first"), "{said:?}");
    ensure!(said.out.contains("different 0, equal 1;"), "{said:?}");
    fs::write(folder.join("old").join(DATABASE), bytes)?;
    expect_refusal(folder, "inspect old", 1, "--skip-hash-check")
}

#[test]
fn the_directories_of_released_versions_are_described_and_not_changed() -> Result<()> {
    let releases = [
        ("data/released/format-1", &[ALONE, CLUSTER][..]),
        ("data/released/0387762", &[ALONE, CLUSTER, STOPPED, KILLED][..]),
        ("data/released/3637d15", &[ALONE, CLUSTER, STOPPED, KILLED][..]),
    ];
    for (release, clusters) in releases {
        let release = Path::new(release);
        let folder = tempfile::tempdir()?;
        let folder = folder.path();
        for cluster in clusters {
            unpack(&release.join(cluster.name), &folder.join(cluster.name))?;
            let before = stored(folder)?;
            let (_, data) = stored_term_and_data(release, cluster)?;
            let mut newest = 0;
            for name in cluster.voters {
                let found = as_json(folder, &format!("inspect {}/{name}", cluster.name))?;
                ensure!(found["name"] == *name && found["last_write"].is_null(), "{found}");
                // After a kill, a member may not know that its last entries are committed.
                let revision = found["revision"].as_u64().context("a revision")?;
                let further = found["uncommitted_entries"].as_u64().context("a number")?;
                let stated = |revision| data.starts_with(&format!("revision {revision},"));
                ensure!((revision..=revision + further).any(stated), "{found}\n{data}");
                newest = newest.max(revision);
            }
            ensure!(newest > 300 && stored(folder)? == before, "{}", cluster.name);
        }
        fs::write(folder.join("snapshot.db"), read(&release.join("snapshot.db.gz"))?)?;
        expect_equal(folder, "alone/default snapshot.db")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn of_etcds_directory_only_the_database_is_read() -> Result<()> {
    let mut cluster = Cluster::start(Kind::Etcd, 1)?;
    let folder = &cluster.folder().to_owned();
    ctl(&cluster, &["put", "a", "1"])?;
    cluster.stop(0)?;
    copy_folder(&cluster.data_dir(0), &folder.join("etcd"))?;
    expect_refusal(folder, "inspect etcd", 1, "read that file, etcd/member/snap/db,")?;
    cluster.move_to(Kind::Coracle)?;
    cluster.stop(0)?;
    expect_equal(folder, &format!("etcd/member/snap/db {}", cluster.data_dir(0).display()))
}
