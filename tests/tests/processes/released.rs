//! Starts the binary under test on the stored data of released versions (`tests/data/released`).
//! Its description of the data must equal that of the version that wrote it.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use coracle_lab::protocol::{Answer, Request};
use coracle_tests::laboratory::{Laboratory, settings};
use coracle_tests::programs;
use coracle_tests::released::archive::{read, unpack};
use coracle_tests::released::description::{keys, keys_once_there, revisions};
use coracle_tests::released::experiments::{DISKS, FRESH};
use coracle_tests::released::make::{ctl, make, make_voters};
use coracle_tests::released::member::peer_url;
use coracle_tests::released::{
    ALONE, CLUSTER, KILLED, RELEASES, STOPPED, Stored, check_same, destination,
    stored_term_and_data, term_and_data,
};
use tempfile::TempDir;

/// The oldest data, which has no clusters of three voters.
const FORMAT_1: &str = "data/released/format-1";
const NEWEST: &str = RELEASES[RELEASES.len() - 1];

/// Starts copies of the stored members; every member must have the stored data. Then runs `check`
/// with the folder of the running members.
async fn open(format: &Path, stored: &Stored, check: fn(&Path) -> Result<()>) -> Result<()> {
    let folder = TempDir::with_prefix("coracle-released-")?;
    unpack(&format.join(stored.name), folder.path())?;
    let (old_term, data) = stored_term_and_data(format, stored)?;
    let names = [stored.voters, stored.learners].concat();
    let members = stored.start(folder.path(), &names).await?;
    let (voters, learners) = members.split_at(stored.voters.len());
    for (member, connection) in voters {
        let (term, found) = term_and_data(connection).await?;
        check_same(&found, &data).context(member.name().to_owned())?;
        ensure!(term >= old_term, "term {term} came after term {old_term}");
    }
    let (newest, compacted) = revisions(&voters[0].1).await?;
    for (_, connection) in learners {
        keys_once_there(connection, newest).await?;
        for revision in compacted..=newest {
            let (found, expected) = (keys(connection, revision), keys(&voters[0].1, revision));
            check_same(&found.await?, &expected.await?)?;
        }
    }
    check(folder.path())
}

/// The last stored write must exist, and every voter must accept a new one.
fn check_writes(folder: &Path) -> Result<()> {
    let mut last = "zwei";
    for name in ["n1", "n2", "n3", "n1"] {
        let printed = ctl(folder, name, &format!("put a/2 {name} --prev-kv"))?;
        check_same(&printed, &format!("OK\na/2\n{last}"))?;
        last = name;
    }
    Ok(())
}

/// Passwords, roles and permissions must still be valid.
fn check_rights(folder: &Path) -> Result<()> {
    let run = |line| ctl(folder, "default", line);
    run("--user=eve:password put own new")?;
    ensure!(run("--user=eve:password get a/2")? == "a/2\nzwei\n");
    for line in ["--user=eve:password put a/2 x", "--user=eve:wrong get a/2", "get a/2"] {
        ensure!(run(line).is_err(), "{line}");
    }
    ensure!(run("--user=root:secret get own")? == "own\nnew\n");
    Ok(())
}

/// The stored alarm must reject writes until it is disarmed.
fn check_alarm(folder: &Path) -> Result<()> {
    let refused = ctl(folder, "n1", "put new 1").err().context("the alarm is forgotten")?;
    ensure!(refused.to_string().contains("database space exceeded"), "{refused}");
    ctl(folder, "n1", "alarm disarm")?;
    ctl(folder, "n2", "put new 1")?;
    ensure!(ctl(folder, "n1", "get new")? == "new\n1\n");
    Ok(())
}

/// Restores the stored snapshot as a new member, which must have the same data.
async fn restore(format: &Path) -> Result<()> {
    let folder = TempDir::with_prefix("coracle-released-")?;
    fs::write(folder.path().join("snapshot.db"), read(&format.join("snapshot.db.gz"))?)?;
    let mut restore = Command::new(programs::coracle()?);
    let peer_url = peer_url("default");
    restore.args(["utl", "snapshot", "restore", "snapshot.db", "--data-dir=default"]);
    restore.args(["--initial-advertise-peer-urls", &peer_url, "--initial-cluster"]);
    restore.arg(format!("default={peer_url}"));
    let output = restore.current_dir(folder.path()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let members = ALONE.start(folder.path(), ALONE.voters).await?;
    let (_, found) = term_and_data(&members[0].1).await?;
    check_same(&found, &stored_term_and_data(format, &ALONE)?.1)?;
    check_rights(folder.path())
}

/// Loads a stored experiment. Its trace may differ today, but the keys that it put while the
/// cluster was healthy must exist.
fn load(format: &Path, name: &str, keys: &[&str]) -> Result<()> {
    let saved = String::from_utf8(read(&format.join(format!("{name}.gz")))?)?;
    let mut lab = Laboratory::new(settings(1, 1));
    match lab.ask(|id| Request::Load { id, experiment: saved.clone() }) {
        Ok(Answer::Text(hash)) => ensure!(saved.contains(&hash), "{hash} is not the saved hash"),
        Ok(Answer::OtherCourse(sentence)) => println!("{name}: {sentence}"),
        other => bail!("{name}: {other:?}"),
    }
    let state = lab.state();
    ensure!(state.violations.is_empty(), "{:?}", state.violations);
    let found = lab.exec("get kept/ --prefix --print-value-only", None).stdout;
    let found: Vec<_> = found.lines().collect();
    ensure!(found == keys, "{name}: {found:?} instead of {keys:?}");
    Ok(())
}

async fn open_all(format: &Path) -> Result<()> {
    open(format, &ALONE, check_rights).await.context("the member alone")?;
    open(format, &CLUSTER, check_alarm).await.context("the cluster")?;
    restore(format).await.context("the snapshot")?;
    load(format, FRESH, &["first", "last", "links", "one", "two", "typed"])?;
    load(format, DISKS, &["after", "before", "without"])
}

#[tokio::test]
async fn data_of_released_versions_is_read_completely() -> Result<()> {
    for format in [FORMAT_1, NEWEST] {
        open_all(Path::new(format)).await.context(format)?;
    }
    Ok(())
}

async fn open_voters(format: &Path) -> Result<()> {
    open(format, &STOPPED, check_writes).await.context("the stopped voters")?;
    open(format, &KILLED, check_writes).await.context("the killed voters")
}

#[tokio::test]
async fn three_voters_of_released_versions_keep_their_data() -> Result<()> {
    for release in [RELEASES[0], NEWEST] {
        open_voters(Path::new(release)).await.context(release)?;
    }
    Ok(())
}

/// `cargo xtask test` leaves these to `--rest`.
mod intermediate_releases {
    use super::*;

    #[tokio::test]
    async fn their_data_is_read_completely() -> Result<()> {
        for format in &RELEASES[..RELEASES.len() - 1] {
            open_all(Path::new(format)).await.context(*format)?;
        }
        Ok(())
    }

    #[tokio::test]
    async fn their_three_voters_keep_their_data() -> Result<()> {
        for release in &RELEASES[1..RELEASES.len() - 1] {
            open_voters(Path::new(release)).await.context(*release)?;
        }
        Ok(())
    }
}

/// These test the commands that make the stored data of the next release.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long"]
    async fn data_of_this_version_is_read_completely() -> Result<()> {
        let folder = TempDir::with_prefix("coracle-released-")?;
        let format = destination(folder.path());
        make(&format).await?;
        open_all(&format).await
    }

    #[tokio::test]
    #[ignore = "needs --long"]
    async fn three_voters_of_this_version_keep_their_data() -> Result<()> {
        let folder = TempDir::with_prefix("coracle-released-")?;
        let format = destination(folder.path());
        make_voters(&format).await?;
        open_voters(&format).await
    }
}
