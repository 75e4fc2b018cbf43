//! Brings the standby to the state of a snapshot of the primary, in one atomic step.

use std::sync::Arc;

use super::accounts;
use super::context::{Context, POLL_INTERVAL, Problem};
use super::files::{self, CopyKind, Download};
use super::probe::Member;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{
    AccountChanges, PrimaryAuth, SeedState, StagedChanges, StagedPublication, StoredChange,
};
use crate::standby::continuity::KnownHistory;
use crate::standby::seed::{SeedCheck, SeedError, decode_revision};
use crate::standby::{Passwords, StandbyRole};
use crate::sync::Mutex;

/// The snapshot and its comparison with the store, which the worker for files advances in steps.
struct Reader {
    download: Download,
    check: SeedCheck,
}

struct Seeding<'a> {
    context: &'a Context,
    term: u64,
    reader: Arc<Mutex<Reader>>,
    /// What has been staged so far.
    publication: StagedPublication,
}

pub(super) async fn run(
    context: &Context,
    term: u64,
    member: &mut Member<'_>,
) -> Result<(), Problem> {
    let (is_first, state) = (context.standby().role() == StandbyRole::Seeding, &context.state);
    let (endpoint, revision) = (member.endpoint.url(), context.revision());
    let auth = accounts::read_status(member.endpoint).await?;
    crate::log!(info, endpoint, revision, "copying a snapshot of the primary");
    context.report(String::new());
    let file = files::download(context, member.endpoint).await?;
    context.progress.lock().failed_seeds += 1;
    let download = Download::open(context, file).await?;
    // A snapshot does not name its cluster, so check that the member is still the same.
    let position = Some(member.seen.position);
    member.refresh().await?;
    member.check(context, &KnownHistory { position, ..context.known_history() }).await?;

    let check = SeedCheck::new(state.store.clone(), state.backend.clone(), &download.seed);
    let has_gap = check.has_gap();
    let mut seeding = Seeding {
        context,
        term,
        reader: Arc::new(Mutex::new(Reader { download, check })),
        publication: StagedPublication {
            attempt: context.random(),
            after: revision,
            ..<_>::default()
        },
    };
    seeding.check().await?;
    if has_gap && !is_first {
        let copy = files::save_copy(context, CopyKind::Replaced).await?;
        context.propose(term, Step::SavedCopy(copy)).await?;
    }
    seeding.stage_changes().await?;
    seeding.publish(auth, member).await?;
    context.progress.lock().failed_seeds = 0;
    crate::log!(info, endpoint, revision = context.revision(), "copied a snapshot of the primary");
    Ok(())
}

impl Seeding<'_> {
    async fn step<T: Send + 'static>(
        &self,
        step: fn(&mut Reader, usize) -> Result<T, SeedError>,
    ) -> Result<T, Problem> {
        let (reader, limit) = (self.reader.clone(), self.context.config.limits.step_keys);
        let result =
            files::on_worker(self.context, move || step(&mut reader.lock(), limit)).await?;
        result.map_err(|error| self.context.seed_problem(error))
    }

    async fn check(&self) -> Result<(), Problem> {
        let check_page = |Reader { download, check }: &mut Reader, limit| {
            let page = download.seed.next_page(limit)?;
            page.iter().try_for_each(|change| check.add(change))?;
            if page.is_empty() { check.finish().map(|()| false) } else { Ok(true) }
        };
        while self.step(check_page).await? {}
        Ok(())
    }

    async fn stage_changes(&mut self) -> Result<(), Problem> {
        while let Some(tombstones) = self.step(|reader, _| reader.check.next_tombstones()).await? {
            self.stage(tombstones).await?;
        }
        let after = self.publication.after;
        while let mut page =
            self.step(|reader, limit| reader.download.seed.next_page(limit)).await?
            && !page.is_empty()
        {
            page.retain(|change| decode_revision(&change.revision).is_ok_and(|it| it.main > after));
            self.stage(page).await?;
        }
        Ok(())
    }

    async fn stage(&mut self, changes: Vec<StoredChange>) -> Result<(), Problem> {
        if changes.is_empty() {
            return Ok(());
        }
        let StagedPublication { attempt, after, count: offset, .. } = self.publication;
        self.publication.count += changes.len() as u64;
        let part = StagedChanges { attempt, after, offset, changes };
        self.context.propose(self.term, Step::Stage(part)).await
    }

    /// `auth` is the primary's status from before the snapshot.
    async fn publish(self, auth: PrimaryAuth, member: &Member<'_>) -> Result<(), Problem> {
        let publication = {
            let Reader { download: Download { seed, .. }, check } = &mut *self.reader.lock();
            // etcd 3.4 stores an auth revision that its API does not report.
            let revision = if auth.revision == 0 { 0 } else { seed.auth.revision };
            let auth = PrimaryAuth { is_enabled: seed.auth.enabled, revision };
            let accounts = AccountChanges {
                passwords: Passwords::Current.into(),
                ..AccountChanges::new(&self.context.record(), auth, seed.auth.clone())
            };
            let (leases, position) = (std::mem::take(&mut seed.leases), Some(member.seen.position));
            StagedPublication {
                revision: check.revision,
                compact_revision: seed.compact_revision,
                seed: Some(SeedState { leases, accounts: Some(accounts), position }),
                ..self.publication
            }
        };
        let (context, revision) = (self.context, publication.revision);
        // The proposal times out if indexing a large seed takes long, and is applied all the same.
        // Discarding follows it in the log, and so returns when its outcome is known.
        if context.propose(self.term, Step::Publish(publication)).await.is_err() {
            while context.propose(self.term, Step::Discard(true)).await.is_err() {
                context.runtime.sleep(POLL_INTERVAL).await;
            }
        }
        match context.revision() == revision && context.standby().role() != StandbyRole::Seeding {
            true => Ok(()),
            false => Err(Problem::Restart("the snapshot was not published")),
        }
    }
}
