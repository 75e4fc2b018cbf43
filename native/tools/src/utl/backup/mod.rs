//! `backup list`, `verify` and `restore`: reads the files of a continuous backup.

mod former_members;
mod list;
mod prefetch;
mod progress;
mod restoration;
mod restore;
mod start_from_backup;
mod target;
mod verify;

use std::iter::once;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, RetryingDestination};
use coracle_backup::encoding::Identity;
use coracle_backup::format::Generation;
use coracle_backup::succession::{continues_in_same_cluster, heads, is_successor};
use coracle_core::recovery::{RecoveryMark, RecoverySource, RevisionChoice};
use coracle_ctl::args::ParsedArgs;

pub(super) use self::former_members::FormerMembers;
pub(super) use self::list::list;
use self::progress::CliRetryContext;
pub(crate) use self::progress::Progress;
pub(super) use self::progress::{catch_signals, warn};
pub(crate) use self::restoration::RestoredBackup;
pub(super) use self::restoration::Restorer;
pub(super) use self::restore::{restore, write_snapshot};
pub use self::start_from_backup::{
    BackupLookup, LatestBackup, MissingKey, StagedRestore, dry_run_start,
};
pub(crate) use self::target::RestoreTarget;
pub(super) use self::verify::verify;
use super::{Failure, single_argument};
use crate::utl::print_error;

pub(crate) struct Backup {
    destination: RetryingDestination,
    identity: Option<Identity>,
    /// All generations, with the most recently changed one last.
    catalogs: Vec<Catalog>,
    /// The generations that the command works on; at least one.
    selected: Vec<Generation>,
}

impl Backup {
    fn from_args(parsed: &ParsedArgs) -> Result<Backup, Failure> {
        let address =
            single_argument(parsed, "specify the backup directory or s3://BUCKET/PREFIX")?;
        Ok(Backup::open(&address, parsed.text("history"), parsed.text("identity"))?)
    }

    /// Opens the backup at `address`. `generation` and `identity` are the values of `--history` and
    /// `--identity`, and may be empty.
    pub(crate) fn open(address: &str, generation: &str, identity: &str) -> Result<Backup> {
        let identity = (!identity.is_empty()).then(|| Identity::read(identity)).transpose()?;
        let destination = RetryingDestination::new(
            Address::parse(address)?.open(&[])?,
            Arc::new(CliRetryContext),
        );
        let catalogs = Catalog::read_all_with_data(&destination)?;
        // Check for an outage first, so that it is not misreported as unreadable generations.
        destination.check()?;
        let mut selected = Vec::from_iter(catalogs.iter().map(|catalog| catalog.generation));
        selected.retain(|it| it.to_string().starts_with(generation));
        let all = list::describe_all(&catalogs);
        ensure!(
            !selected.is_empty(),
            "{destination} has no generation {generation:?}. It has:\n{all}"
        );
        Ok(Backup { destination, identity, catalogs, selected })
    }

    fn selected(&self) -> impl DoubleEndedIterator<Item = &Catalog> {
        self.catalogs.iter().filter(|catalog| self.selected.contains(&catalog.generation))
    }

    /// Deselects the generations from before a restore, if only one cluster has continued since.
    pub(super) fn select_latest_cluster(&mut self) {
        let [head] = Vec::from_iter(heads(&self.catalogs))[..] else { return };
        let mut kept = vec![head];
        while let Some(earlier) = self.catalogs.iter().find(|earlier| {
            kept.iter().all(|it| it.generation != earlier.generation)
                && kept.iter().any(|later| continues_in_same_cluster(later, earlier))
        }) {
            kept.push(earlier);
        }
        self.selected = Vec::from_iter(kept.iter().map(|catalog| catalog.generation));
    }

    pub(super) fn unreadable_generations(&self) -> impl Iterator<Item = Generation> {
        self.selected().filter(|catalog| catalog.read_error.is_some()).map(|it| it.generation)
    }

    /// The mark of a state that is restored from `catalog`.
    pub(super) fn recovery_mark(
        &self,
        catalog: &Catalog,
        choice: Option<RevisionChoice>,
    ) -> RecoveryMark {
        let ends = self.catalogs.iter().filter_map(Catalog::newest_position);
        let cluster_id = catalog.end_marker.as_ref().map_or(0, |end| end.cluster_id);
        RecoveryMark {
            highest_revision: ends.map(|end| end.revision).max().unwrap_or(0),
            source: Some(RecoverySource { generation: catalog.generation.0, cluster_id }),
            ..RecoveryMark::restore(choice)
        }
    }

    /// Deselects the generations of other clusters. An unreadable generation stays selected,
    /// because it may belong to this cluster, unless another cluster has continued it.
    pub(crate) fn select_cluster(&mut self, id: u64) -> Result<()> {
        let is_own = |it: &Catalog| it.end_marker.as_ref().is_some_and(|end| end.cluster_id == id);
        let is_foreign = |catalog: &Catalog| {
            let mut later = self.catalogs.iter().filter(|later| is_successor(later, catalog));
            catalog.read_error.is_none()
                || later.any(|later| !is_own(later) || !continues_in_same_cluster(later, catalog))
        };
        let kept = self.selected().filter(|catalog| is_own(catalog) || !is_foreign(catalog));
        let kept = Vec::from_iter(kept.map(|catalog| catalog.generation));
        ensure!(
            !kept.is_empty(),
            "no generation belongs to this cluster ({id:x}); choose one with --history:\n{}",
            list::describe_all(&self.catalogs)
        );
        if kept.len() < self.selected.len() {
            print_error(
                "Reading this cluster's generation; use --history to choose one from before a \
                 restore.",
            );
        }
        self.selected = kept;
        Ok(())
    }

    /// Returns the newest generation that covers `target`. Fails if the selected generations come
    /// from several clusters: choosing by `target` could restore another cluster's data when the
    /// intended cluster's backup does not cover it.
    pub(super) fn choose_generation(&self, target: RestoreTarget) -> Result<&Catalog> {
        let listed = list::describe_all(&self.catalogs);
        let is_last =
            |earlier: &&Catalog| !self.selected().any(|it| continues_in_same_cluster(it, earlier));
        let [last] = Vec::from_iter(self.selected().filter(is_last))[..] else {
            bail!("there are several generations; choose one with --history:\n{listed}");
        };
        // Skip forked generations: their restore points may have been written by the cluster's
        // copy.
        let earlier =
            self.selected().rev().filter(|it| target != RestoreTarget::Latest && !it.is_forked);
        let mut readable = once(last).chain(earlier).filter(|it| it.read_error.is_none());
        let found = readable.find(|catalog| target.containing_span(catalog).is_some());
        match (found, target, last.newest_position()) {
            (Some(found), ..) => {
                self.warn_of_newer_generations(found);
                Ok(found)
            }
            (None, RestoreTarget::Time(at), Some(newest))
                if at > newest.unix_millis && last.read_error.is_none() =>
            {
                bail!(
                    "cannot restore {target}: the cluster was idle before it, or its backup had \
                     stopped. Use --rev={} for the latest state. The backup has:\n{listed}",
                    newest.revision
                )
            }
            _ if last.read_error.is_some() => {
                bail!("cannot restore {target}: {}. The backup has:\n{listed}", last.problems()[0])
            }
            _ => bail!(
                "cannot restore {target}: generation {} does not cover it. The backup \
                 has:\n{listed}",
                last.generation
            ),
        }
    }

    /// Warns about generations that have, or may have, newer writes than the `chosen` one.
    fn warn_of_newer_generations(&self, chosen: &Catalog) {
        for other in self.catalogs.iter().filter(|other| other.generation != chosen.generation) {
            let (generation, end) = (other.generation, other.newest_position().unwrap_or_default());
            let is_continued = self.catalogs.iter().any(|later| is_successor(later, other));
            if is_successor(other, chosen) {
                warn(&format!(
                    "the later generation {generation} continues {}, up to {end}",
                    chosen.generation
                ));
            } else if let Some(cause) = other.read_error.as_ref().filter(|_| !is_continued) {
                warn(&format!(
                    "the generation {generation} may have newer writes and higher revisions, but \
                     cannot be read: {cause}"
                ));
            }
        }
    }

    /// Fails unless the files of `catalog` can be decoded.
    fn check_key(&self, catalog: &Catalog) -> Result<()> {
        let generation = catalog.generation;
        if self.identity.is_some() && !catalog.layers.is_encrypted {
            print_error(&format!("Warning: the generation {generation} is not encrypted"));
        }
        let checked = catalog.layers.check(self.identity.as_ref(), list::public_keys(catalog));
        checked.with_context(|| format!("cannot read the generation {generation}"))
    }

    /// Restores `target` in a temporary directory, to read its keys.
    pub(crate) fn restore_for_reading(&self, target: RestoreTarget) -> Result<RestoredBackup> {
        let (cluster, scratch) = (super::restore::placeholder_cluster()?, std::env::temp_dir());
        Restorer::new(self, self.choose_generation(target)?, &cluster, &scratch).restore(target)
    }
}
