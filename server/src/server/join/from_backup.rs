//! `--start-from-backup`: restores the end of the backup, unless a member may have newer data.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use coracle_backup::encoding::Identity;
use coracle_core::api::coraclepb::FoundBackup;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::snapshot::NewCluster;
use coracle_tools::utl::{BackupEnd, StagedRestore};
use tokio::sync::oneshot;

use super::neighbours::{Answer, describe};
use super::{Obstacle, Search, data_dir};
use crate::config::{Config, JoinConfig};
use crate::server::waiting::Waiting;

/// The least pause after a failure. After a long attempt, the pause is as long as that was.
const PAUSE: Duration = Duration::from_secs(3);

pub(super) enum Progress {
    /// The destination is there, and has no backup.
    NoBackup,
    /// The state waits in a temporary folder.
    Staged,
    Restored,
}

pub(super) struct FromBackup<'a> {
    search: &'a Search<'a>,
    staged: Option<StagedRestore>,
    failure: Option<Failure>,
    /// The cluster that has written the newest history, once that is known.
    writer: Option<u64>,
}

struct Failure {
    text: String,
    pause_until: Instant,
}

impl<'a> FromBackup<'a> {
    pub(super) fn new(search: &'a Search<'a>) -> FromBackup<'a> {
        FromBackup { search, staged: None, failure: None, writer: None }
    }

    pub(super) async fn is_written_by(&mut self, cluster_id: u64) -> Result<bool, Obstacle> {
        if self.writer != Some(cluster_id) {
            self.writer = self.find_end().await?.map(|end| end.cluster_id());
        }
        Ok(self.writer == Some(cluster_id))
    }

    /// Takes the next step. The caller has just got the `answers` that all `founders` are empty.
    pub(super) async fn advance(
        &mut self,
        founders: &[Member],
        own: &Member,
        mut answers: Vec<Answer>,
    ) -> Result<Progress, Obstacle> {
        if let Some(staged) = &self.staged {
            let mut former = staged.former_members();
            former.retain(|member| founders.iter().all(|it| it.peer_ur_ls != member.peer_ur_ls));
            answers.extend(self.expect_empty(&former).await?);
        }
        let end = self.find_end().await?;
        expect_newest(end.as_ref().map(BackupEnd::found).unwrap_or_default(), &answers)?;
        let Some(end) = end else {
            return match self.staged {
                None => Ok(Progress::NoBackup),
                Some(_) => Err(Obstacle::Passing("the backup has disappeared".to_owned())),
            };
        };
        if let Some(staged) = self.staged.take().filter(|staged| staged.is_of(&end)) {
            let failed = |error| Obstacle::Final(format!("cannot keep the restored data: {error}"));
            return staged.commit().map(|()| Progress::Restored).map_err(failed);
        }
        let cluster = NewCluster::of(founders.to_vec(), own.id);
        let dir = data_dir(self.search.config);
        let identity = self.search.join.backup_identity.clone();
        let stage = move || end.stage(&identity, &cluster, &dir, rand::random());
        self.staged = Some(self.on_thread(stage).await?);
        Ok(Progress::Staged)
    }

    async fn expect_empty(&self, members: &[Member]) -> Result<Vec<Answer>, Obstacle> {
        let answers = self.search.neighbours.ask_all(members).await;
        let doubts = members.iter().zip(&answers).filter_map(|(member, answer)| match answer {
            Answer::Empty(_) => None,
            Answer::Running(_) => Some(format!("{} has data", describe(member))),
            Answer::Silent(cause) => Some(format!("{} is silent: {cause}", describe(member))),
        });
        match Vec::from_iter(doubts).join("; ").as_str() {
            "" => Ok(answers),
            doubts => Err(Obstacle::Passing(format!(
                "the backup lists other members, which may have newer data: {doubts}. Start them \
                 with --join; if they are gone for good, use `coracle utl backup restore`"
            ))),
        }
    }

    async fn find_end(&mut self) -> Result<Option<BackupEnd>, Obstacle> {
        let address = self.search.config.backup_to.clone();
        self.on_thread(move || BackupEnd::find(&address.context("--backup-to is missing")?)).await
    }

    /// The thread is not the runtime's, which would wait for a hanging destination at its end.
    async fn on_thread<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T, Obstacle> {
        let began = Instant::now();
        if let Some(failure) = self.failure.as_ref().filter(|it| began < it.pause_until) {
            return Err(Obstacle::Passing(failure.text.clone()));
        }
        let (sender, result) = oneshot::channel();
        let done = async {
            let thread = std::thread::Builder::new().name("restore".to_owned());
            thread.spawn(move || _ = sender.send(work()))?;
            result.await?
        };
        done.await.map_err(|error| {
            let text = format!("cannot start from the backup: {error:#}");
            let pause_until = Instant::now() + began.elapsed().max(PAUSE);
            self.failure = Some(Failure { text: text.clone(), pause_until });
            Obstacle::Passing(text)
        })
    }
}

/// Keeps the end of this member's backup in its answers, for [`expect_newest`].
pub(super) async fn report(search: &Search<'_>) -> Infallible {
    let mut backup = FromBackup::new(search);
    let mut waiting = Waiting::new("waiting for the backup's destination");
    loop {
        let began = Instant::now();
        let found = backup.find_end().await.map(|end| end.map(|it| it.found()).unwrap_or_default());
        search.neighbours.own.lock().backup = found.as_ref().ok().copied();
        match found {
            Err(Obstacle::Passing(reason)) => waiting.pause(reason).await,
            _ => tokio::time::sleep(began.elapsed().max(PAUSE)).await,
        }
    }
}

/// Fails if another member may see more of the backup than this one, which has found `own`. If each
/// machine has its own folder, only that of the last writer is complete.
fn expect_newest(own: FoundBackup, answers: &[Answer]) -> Result<(), Obstacle> {
    for answer in answers {
        let Answer::Empty(other) = answer else { continue };
        let reason = match other.backup {
            None if !other.starts_from_backup => continue,
            None => "has not read its backup destination yet; see its log",
            Some(found) if found == FoundBackup::default() => continue,
            Some(found) if found.history == own.history && found.index <= own.index => continue,
            Some(_) => {
                "sees backup files that this member lacks. Compare them with `coracle utl backup \
                 list`, and give all members the destination with the newest data, or a copy of it"
            }
        };
        return Err(Obstacle::Passing(format!("{} {reason}", other.name)));
    }
    Ok(())
}

/// Warns at every start, so that a wrong key is not found only after a disaster.
pub(super) fn check_key(config: &Config, join: &JoinConfig) {
    let encoding = &config.backup_encoding;
    let fits = |it: Identity| encoding.layers().check(Some(&it), &encoding.public_keys).is_ok();
    if join.starts_from_backup
        && encoding.layers().is_encrypted
        && !Identity::read(&join.backup_identity).is_ok_and(fits)
    {
        tracing::warn!(
            "--start-from-backup cannot restore until --backup-identity names a readable file with \
             a private key of --backup-encrypt-to"
        );
    }
}
