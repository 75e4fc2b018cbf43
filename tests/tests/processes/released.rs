//! Starts the binary under test on data written by past releases (`tests/data/released`). It must
//! report the same data as the release that wrote it.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use coracle_lab::experiment::Experiment;
use coracle_lab::protocol::{LabResponse, ReplayOutcome, Request};
use coracle_tests::laboratory::{Laboratory, settings};
use coracle_tests::released::archive::{read, unpack};
use coracle_tests::released::description::{keys, revisions, wait_for_keys};
use coracle_tests::released::experiments::{DISKS_EXPERIMENT_FILE, FRESH_EXPERIMENT_FILE};
use coracle_tests::released::generate::{ctl, generate, generate_voters};
use coracle_tests::released::member::peer_url;
use coracle_tests::released::{
    CLUSTER, Fixture, KILLED, RELEASES, SINGLE, STOPPED, check_same, output_dir,
    stored_term_and_data, term_and_data,
};
use coracle_tests::{commands, programs};
use tempfile::TempDir;

/// The oldest stored data set, which has no three-voter clusters.
const FORMAT_1_DIR: &str = "data/released/format-1";
const NEWEST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

/// Starts members on copies of the stored data directories and checks that each has the stored
/// data. Then calls `check` with the directory of the running members.
async fn check_stored_cluster(
    format: &Path,
    stored: &Fixture,
    check: fn(&Path) -> Result<()>,
) -> Result<()> {
    let dir = TempDir::with_prefix("coracle-released-")?;
    unpack(&format.join(stored.name), dir.path())?;
    let (old_term, data) = stored_term_and_data(format, stored)?;
    let names = [stored.voters, stored.learners].concat();
    let members = stored.start(dir.path(), &names).await?;
    let (voters, learners) = members.split_at(stored.voters.len());
    for (member, connection) in voters {
        let (term, found) = term_and_data(connection).await?;
        check_same(&found, &data).context(member.name().to_owned())?;
        ensure!(term >= old_term, "term {term} came after term {old_term}");
    }
    let (newest, compacted) = revisions(&voters[0].1).await?;
    for (_, connection) in learners {
        wait_for_keys(connection, newest).await?;
        for revision in compacted..=newest {
            let (found, expected) = (keys(connection, revision), keys(&voters[0].1, revision));
            check_same(&found.await?, &expected.await?)?;
        }
    }
    check(dir.path())
}

/// Checks that the last stored write exists, and that every voter accepts a new write.
fn check_writes(dir: &Path) -> Result<()> {
    let mut last = "zwei";
    for name in ["n1", "n2", "n3", "n1"] {
        let printed = ctl(dir, name, &format!("put a/2 {name} --prev-kv"))?;
        check_same(&printed, &format!("OK\na/2\n{last}"))?;
        last = name;
    }
    Ok(())
}

/// Checks that passwords, roles and permissions still work.
fn check_permissions(dir: &Path) -> Result<()> {
    let run = |line| ctl(dir, "default", line);
    run("--user=eve:password put own new")?;
    ensure!(run("--user=eve:password get a/2")? == "a/2\nzwei\n");
    for line in ["--user=eve:password put a/2 x", "--user=eve:wrong get a/2", "get a/2"] {
        ensure!(run(line).is_err(), "{line}");
    }
    ensure!(run("--user=root:secret get own")? == "own\nnew\n");
    Ok(())
}

/// Checks that the stored alarm rejects writes until it is disarmed.
fn check_alarm(dir: &Path) -> Result<()> {
    let rejected = ctl(dir, "n1", "put new 1").err().context("the alarm is forgotten")?;
    ensure!(rejected.to_string().contains("database space exceeded"), "{rejected}");
    ctl(dir, "n1", "alarm disarm")?;
    ctl(dir, "n2", "put new 1")?;
    ensure!(ctl(dir, "n1", "get new")? == "new\n1\n");
    Ok(())
}

/// Restores the stored snapshot as a new member, which must have the same data.
async fn check_stored_snapshot(format: &Path) -> Result<()> {
    let dir = TempDir::with_prefix("coracle-released-")?;
    fs::write(dir.path().join("snapshot.db"), read(&format.join("snapshot.db.gz"))?)?;
    let mut restore = Command::new(programs::coracle()?);
    let peer_url = peer_url("default");
    restore.args(["utl", "snapshot", "restore", "snapshot.db", "--data-dir=default"]);
    restore.arg("--bump-revision=0");
    restore.args(["--initial-advertise-peer-urls", &peer_url, "--initial-cluster"]);
    restore.arg(format!("default={peer_url}"));
    commands::run(restore.current_dir(dir.path()))?;
    let members = SINGLE.start(dir.path(), SINGLE.voters).await?;
    let (_, found) = term_and_data(&members[0].1).await?;
    check_same(&found, &stored_term_and_data(format, &SINGLE)?.1)?;
    check_permissions(dir.path())
}

/// Loads a saved laboratory experiment. Its trace may differ in this release, but not its outcome,
/// and no action may be lost.
fn check_saved_experiment(format: &Path, name: &str, keys: &[&str]) -> Result<()> {
    let saved = String::from_utf8(read(&format.join(format!("{name}.gz")))?)?;
    let mut lab = Laboratory::new(settings(1, 1));
    match lab.request(|id| Request::Load { id, experiment: saved.clone() }) {
        Ok(LabResponse::Text(hash)) => {
            ensure!(saved.contains(&hash), "{hash} is not the saved hash")
        }
        Ok(LabResponse::Diverged(divergence))
            if divergence.outcome == ReplayOutcome::Same || !saved.contains("\"outcome\"") => {}
        other => bail!("{name}: {other:?}"),
    }
    let count = |text: &str| Experiment::parse(text).map(|it| it.actions.len());
    ensure!(count(&lab.request_string(|id| Request::Save { id })) == count(&saved));
    let state = lab.state();
    ensure!(state.violations.is_empty(), "{:?}", state.violations);
    let found = lab.exec("get kept/ --prefix --print-value-only", None).stdout;
    let found: Vec<_> = found.lines().collect();
    ensure!(found == keys, "{name}: {found:?} instead of {keys:?}");
    Ok(())
}

async fn check_release_data(format: &Path) -> Result<()> {
    check_stored_cluster(format, &SINGLE, check_permissions).await.context("the member alone")?;
    check_stored_cluster(format, &CLUSTER, check_alarm).await.context("the cluster")?;
    check_stored_snapshot(format).await.context("the snapshot")?;
    check_saved_experiment(
        format,
        FRESH_EXPERIMENT_FILE,
        &["first", "last", "links", "one", "two", "typed"],
    )?;
    check_saved_experiment(format, DISKS_EXPERIMENT_FILE, &["after", "before", "without"])
}

#[tokio::test]
async fn data_of_released_versions_is_read_completely() -> Result<()> {
    for format in [FORMAT_1_DIR, NEWEST_RELEASE] {
        check_release_data(Path::new(format)).await.context(format)?;
    }
    Ok(())
}

async fn check_stored_three_voters(format: &Path) -> Result<()> {
    check_stored_cluster(format, &STOPPED, check_writes).await.context("the stopped voters")?;
    check_stored_cluster(format, &KILLED, check_writes).await.context("the killed voters")
}

#[tokio::test]
async fn three_voters_of_released_versions_keep_their_data() -> Result<()> {
    for release in [RELEASES[0], NEWEST_RELEASE] {
        check_stored_three_voters(Path::new(release)).await.context(release)?;
    }
    Ok(())
}

/// Tests of the intermediate releases, which `cargo xtask test` runs only with `--rest`.
mod intermediate_releases {
    use super::*;

    #[tokio::test]
    async fn data_of_intermediate_releases_is_read_completely() -> Result<()> {
        for format in &RELEASES[..RELEASES.len() - 1] {
            check_release_data(Path::new(format)).await.context(*format)?;
        }
        Ok(())
    }

    /// Ignores the stored alarm, which self-healing disarms at some point.
    #[tokio::test]
    async fn clusters_with_a_stored_alarm_keep_their_data_with_self_healing() -> Result<()> {
        let fixture = Fixture { flags: &[], ..CLUSTER };
        let without_alarms = |data: &str| {
            String::from_iter(data.split_inclusive('\n').filter(|it| !it.starts_with("alarm ")))
        };
        for format in [FORMAT_1_DIR].iter().chain(&RELEASES).map(Path::new) {
            let dir = TempDir::with_prefix("coracle-released-")?;
            unpack(&format.join(fixture.name), dir.path())?;
            let (_, stored) = stored_term_and_data(format, &fixture)?;
            let names = [fixture.voters, fixture.learners].concat();
            let members = fixture.start(dir.path(), &names).await?;
            for (member, connection) in &members[..fixture.voters.len()] {
                let (_, found) = term_and_data(connection).await?;
                check_same(&without_alarms(&found), &without_alarms(&stored))
                    .with_context(|| format!("{}: {}", format.display(), member.name()))?;
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn three_voter_clusters_of_intermediate_releases_keep_their_data() -> Result<()> {
        for release in &RELEASES[1..RELEASES.len() - 1] {
            check_stored_three_voters(Path::new(release)).await.context(*release)?;
        }
        Ok(())
    }
}

/// Tests of the commands that generate the stored data for the next release.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long"]
    async fn data_of_this_version_is_read_completely() -> Result<()> {
        let dir = TempDir::with_prefix("coracle-released-")?;
        let format = output_dir(dir.path());
        generate(&format).await?;
        check_release_data(&format).await
    }

    #[tokio::test]
    #[ignore = "needs --long"]
    async fn three_voter_cluster_of_this_version_keeps_its_data() -> Result<()> {
        let dir = TempDir::with_prefix("coracle-released-")?;
        let format = output_dir(dir.path());
        generate_voters(&format).await?;
        check_stored_three_voters(&format).await
    }
}
