//! Asks the [questions](trust::questions) again and again, and takes the steps that follow.
//!
//! Each question has its own pace, so that a URL which hangs does not delay the others' answers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::FoundBackup;
use coracle_core::api::etcdserverpb::MemberAddRequest;
use coracle_core::error::Error;
use coracle_ctl::client::Client;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::are_same_urls;
use coracle_tools::utl::{StagedRestore, StagedSnapshot};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{sleep, timeout};

use super::cluster_client::{ClusterClient, in_time, is_refusal};
use super::evidence_file::EvidenceFile;
use super::neighbours::Neighbours;
use super::{FOUNDING_WAIT, Place, from_backup, from_snapshot};
use crate::config::{Config, JoinConfig};
use crate::server::ServeError;
use crate::server::waiting::{WaitStatus, Waiting};
use crate::trust::{
    self, BackupAnswer, ClientAnswer, Evidence, Flags, Learned, PeerAnswer, Question, Reason,
    Staged, Step,
};

/// The least pause before the backup is read again. After a long read, it is as long as that was.
const BACKUP_PAUSE: Duration = Duration::from_secs(3);
/// How long the names of two URLs may take to resolve.
const NAME_LIMIT: Duration = Duration::from_secs(5);
const JOINING_WAIT: &str = "waiting to join the cluster";
const BACKUP_WAIT: &str = "waiting for the backup's destination";

pub(super) struct Search<'a> {
    config: &'a Config,
    join: &'a JoinConfig,
    flags: Flags,
    disk: &'a NativeDisk,
    neighbours: &'a Neighbours,
    cluster: ClusterClient,
    learned: Learned,
    evidence_file: EvidenceFile,
    staged: Option<StagedRestore>,
    staged_snapshot: Option<StagedSnapshot>,
    began: Instant,
    /// The questions that are under way, and their answers.
    open: BTreeSet<Question>,
    answers: FuturesUnordered<LocalBoxFuture<'a, (Question, Duration, Answer)>>,
    /// Whether all answers have arrived after the last decision to begin a cluster.
    is_confirming: bool,
    /// Whether the last staging has failed. Its reason then stays visible during the next one.
    has_staging_failed: bool,
    waiting: Waiting,
}

enum Answer {
    Peer(PeerAnswer),
    Client(ClientAnswer),
    Alias(bool),
    Backup(BackupAnswer),
}

impl<'a> Search<'a> {
    pub(super) fn new(
        config: &'a Config,
        join: &'a JoinConfig,
        flags: Flags,
        disk: &'a NativeDisk,
        neighbours: &'a Neighbours,
        status: WaitStatus,
    ) -> Result<Search<'a>, ServeError> {
        let mut evidence_file = EvidenceFile::of(disk);
        let mut search = Search {
            config,
            join,
            cluster: ClusterClient::new(&join.connection, &flags.peer_urls),
            flags,
            disk,
            neighbours,
            learned: Learned { evidence: evidence_file.load()?, ..Learned::default() },
            evidence_file,
            staged: None,
            staged_snapshot: None,
            began: Instant::now(),
            open: BTreeSet::new(),
            answers: FuturesUnordered::new(),
            is_confirming: false,
            has_staging_failed: false,
            waiting: Waiting::new(status),
        };
        // The very first answer to another member must name the witnesses.
        search.review();
        Ok(search)
    }

    pub(super) async fn run(mut self) -> Result<Place, String> {
        loop {
            // Staging and committing a restore use paths.
            self.disk.check_in_place().map_err(|error| error.to_string())?;
            if let Some(place) = self.take(trust::decide(&self.flags, &self.learned)).await? {
                return Ok(place);
            }
            for question in trust::questions(&self.flags, &self.learned) {
                self.ask(question, Duration::ZERO);
            }
            let (question, took, answer) = self.answers.next().await.expect("it asks its own URL");
            self.open.remove(&question);
            let pause = match answer {
                Answer::Backup(_) => took.max(BACKUP_PAUSE),
                _ => self.waiting.interval(),
            };
            self.note(question.clone(), answer);
            if self.review().contains(&question) {
                self.ask(question, pause);
            }
        }
    }

    /// Asks `question` after `pause`, unless it is under way.
    fn ask(&mut self, question: Question, pause: Duration) {
        if !self.open.insert(question.clone()) {
            return;
        }
        let (config, neighbours, cluster) = (self.config, self.neighbours, self.cluster.clone());
        let asked = async move {
            sleep(pause).await;
            let began = Instant::now();
            let answer = match &question {
                Question::Peer(urls) => Answer::Peer(neighbours.ask(urls).await),
                Question::Client(url) => Answer::Client(cluster.ask(url).await),
                Question::Alias { join_url, client_url } => {
                    let (this, that) = ([join_url.clone()], [client_url.clone()]);
                    Answer::Alias(
                        timeout(NAME_LIMIT, are_same_urls(&this, &that)).await == Ok(true),
                    )
                }
                Question::Backup => Answer::Backup(from_backup::find_end(config).await),
            };
            (question, began.elapsed(), answer)
        };
        self.answers.push(asked.boxed_local());
    }

    fn note(&mut self, question: Question, answer: Answer) {
        match (question, answer) {
            (Question::Peer(urls), Answer::Peer(it)) => _ = self.learned.peers.insert(urls, it),
            (Question::Client(url), Answer::Client(it)) => _ = self.learned.clients.insert(url, it),
            (alias, Answer::Alias(is_same)) => _ = self.learned.aliases.insert(alias, is_same),
            (_, Answer::Backup(answer)) => {
                self.neighbours.own.lock().backup = match &answer {
                    BackupAnswer::Missing => Some(FoundBackup::default()),
                    BackupAnswer::End(end) => Some(end.found),
                    BackupAnswer::Ambiguous { .. } | BackupAnswer::Unavailable(_) => None,
                };
                self.learned.backup = Some(answer);
            }
            _ => unreachable!("an answer is of its question's kind"),
        }
    }

    /// Adds the calls and the time to what was learned, and stores the evidence. Returns the
    /// questions that follow.
    fn review(&mut self) -> BTreeSet<Question> {
        let learned = &mut self.learned;
        learned.callers = self.neighbours.callers.list();
        learned.listened = self.began.elapsed();
        learned.received = from_snapshot::received(self.config, &self.flags);
        if self.evidence_file.was_deleted() {
            learned.evidence = Evidence::default();
        }
        learned.evidence = Evidence::after(&self.flags, learned);
        self.evidence_file.store(&learned.evidence);
        let questions = trust::questions(&self.flags, learned);
        learned.keep_only(&questions);
        self.neighbours.own.lock().awaited = learned.awaited().map(ToString::to_string).collect();
        questions
    }

    /// Returns the place if `step` has found one.
    async fn take(&mut self, step: Step) -> Result<Option<Place>, String> {
        match step {
            Step::Wait(None) => {}
            Step::Wait(Some(reason)) => self.wait(&reason),
            Step::Exit(reason) => return Err(reason.to_string()),
            Step::Return(listing) => {
                let local_member_id = format!("{:x}", listing.record.id);
                let is_learner = listing.record.is_learner;
                tracing::info!(
                    local_member_id,
                    is_learner,
                    "found this member in the cluster's list"
                );
                return Ok(Some(Place::Listed(listing)));
            }
            Step::Join(url) => self.add_learner(&url).await?,
            Step::Stage => self.stage().await,
            Step::Import if self.staged_snapshot.is_none() => self.stage_snapshot().await,
            // The answers are of different times: the backup's may be from before the last wipe.
            Step::Follow(_) | Step::Begin | Step::Restore | Step::Import if !self.is_confirming => {
                self.confirm()
            }
            Step::Follow(listing) => {
                tracing::info!("following the member that has begun the cluster");
                return Ok(Some(listing.map_or(Place::Founder, Place::Listed)));
            }
            Step::Begin => {
                tracing::info!("all members are empty; beginning an empty cluster");
                return Ok(Some(Place::Founder));
            }
            Step::Restore => {
                let staged = self.staged.take().expect("a restore follows its staging");
                return restored(staged.commit());
            }
            Step::Import => {
                let staged = self.staged_snapshot.take().expect("an import follows its staging");
                return restored(staged.commit());
            }
        }
        Ok(None)
    }

    fn wait(&mut self, reason: &Reason) {
        self.is_confirming = false;
        // The operator may send another snapshot meanwhile.
        self.staged_snapshot = None;
        self.report(reason);
    }

    fn report(&mut self, reason: &Reason) {
        let has_majority = |it: &ClientAnswer| matches!(it, ClientAnswer::Majority { .. });
        let message = match reason {
            Reason::BackupUnavailable(_) | Reason::BackupUnusable { .. } => BACKUP_WAIT,
            _ if !self.flags.may_found || self.learned.clients.values().any(has_majority) => {
                JOINING_WAIT
            }
            _ => FOUNDING_WAIT,
        };
        self.waiting.report(message, reason);
    }

    /// Asks all questions anew.
    fn confirm(&mut self) {
        self.is_confirming = true;
        self.open.clear();
        self.answers.clear();
        self.learned.forget_answers();
    }

    async fn add_learner(&mut self, url: &str) -> Result<(), String> {
        let request =
            MemberAddRequest { peer_ur_ls: self.flags.peer_urls.clone(), is_learner: true };
        let added = async { in_time(self.cluster.client(url).await?.member_add(request)).await };
        match added.await {
            Ok(_) => tracing::info!("the cluster has added this member as a learner"),
            // A list that was under way has lacked the new record.
            Err(error) if error.is(Error::PeerURLExist) => {}
            Err(error) if is_refusal(&error) => {
                return Err(Reason::Refused(format!("member add: {error}")).to_string());
            }
            Err(error) => {
                let is_unhealthy = error.is(Error::Unhealthy);
                self.report(&trust::not_added(&self.learned, url, error.to_string(), is_unhealthy));
            }
        }
        // The next lists have the record, as they do after a kill.
        self.learned.clients.retain(|_, answer| !matches!(answer, ClientAnswer::Majority { .. }));
        Ok(())
    }

    async fn stage(&mut self) {
        // Two stagings would need twice the room.
        self.staged = None;
        let (config, join, flags) = (self.config, self.join, self.flags.clone());
        self.staged =
            self.attempt("reading the backup", from_backup::stage(config, join, &flags)).await;
        let staged = self.staged.as_ref();
        self.learned.staged =
            staged.map(|it| Staged { found: it.found(), former_members: it.former_members() });
    }

    async fn stage_snapshot(&mut self) {
        (self.staged, self.learned.staged) = (None, None);
        let (config, flags) = (self.config, self.flags.clone());
        self.staged_snapshot =
            self.attempt("reading the snapshot", from_snapshot::stage(config, &flags)).await;
    }

    /// Runs a staging. The answers are outdated afterwards.
    async fn attempt<T>(
        &mut self,
        step: &str,
        staging: impl Future<Output = Result<T, Reason>>,
    ) -> Option<T> {
        if !self.has_staging_failed {
            self.waiting.proceed(step);
        }
        let began = Instant::now();
        let staged = staging.await;
        self.has_staging_failed = staged.is_err();
        if let Err(reason) = &staged {
            self.report(reason);
            sleep(began.elapsed().max(BACKUP_PAUSE)).await;
        }
        self.confirm();
        self.review();
        staged.ok()
    }
}

fn restored(commit: std::io::Result<()>) -> Result<Option<Place>, String> {
    commit.map_err(|error| format!("cannot keep the restored data: {error}"))?;
    Ok(Some(Place::Restored))
}
