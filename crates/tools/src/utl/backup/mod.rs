//! `backup list`, `verify` and `restore`: reads the files of a continuous backup.

mod ahead;
mod at_start;
mod former_members;
mod list;
mod progress;
mod restoration;
mod restore;
mod target;
mod verify;

use std::iter::once;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, Patient};
use coracle_backup::encoding::Identity;
use coracle_backup::format::History;
use coracle_backup::succession::{continues, continues_own, heads};
use coracle_ctl::args::Parsed;

pub use self::at_start::{BackupEnd, FoundEnd, MissingKey, StagedRestore, dry_run_start};
pub(super) use self::former_members::FormerMembers;
pub(super) use self::list::list;
pub(crate) use self::progress::Progress;
use self::progress::Terminal;
pub(super) use self::progress::{catch_signals, warn};
pub(crate) use self::restoration::Restoration;
pub(super) use self::restoration::Restorer;
pub(super) use self::restore::{restore, write_snapshot};
pub(crate) use self::target::Target;
pub(super) use self::verify::verify;
use super::{Failure, only_argument};
use crate::utl::print_error;

pub(crate) struct Backup {
    destination: Patient,
    identity: Option<Identity>,
    /// All histories, the one that has changed last at the end.
    catalogs: Vec<Catalog>,
    /// Those that the command works on; at least one.
    selected: Vec<History>,
}

impl Backup {
    fn of(parsed: &Parsed) -> Result<Backup, Failure> {
        let address = only_argument(parsed, "specify the backup directory or s3://BUCKET/PREFIX")?;
        Ok(Backup::open(&address, parsed.text("history"), parsed.text("identity"))?)
    }

    /// `history` and `identity` are the values of these flags, and may be empty.
    pub(crate) fn open(address: &str, history: &str, identity: &str) -> Result<Backup> {
        let identity = (!identity.is_empty()).then(|| Identity::read(identity)).transpose()?;
        let destination = Patient::new(Address::parse(address)?.open(&[])?, Arc::new(Terminal));
        let catalogs = Catalog::all(&destination)?;
        // After an outage, the histories only seem unreadable.
        destination.check()?;
        let mut selected = Vec::from_iter(catalogs.iter().map(|catalog| catalog.history));
        selected.retain(|it| it.to_string().starts_with(history));
        let all = list::describe_all(&catalogs);
        ensure!(
            !selected.is_empty(),
            "{destination} has no generation {history:?}. It has:\n{all}"
        );
        Ok(Backup { destination, identity, catalogs, selected })
    }

    fn selected(&self) -> impl DoubleEndedIterator<Item = &Catalog> {
        self.catalogs.iter().filter(|catalog| self.selected.contains(&catalog.history))
    }

    /// Leaves out the histories from before a restore, if only one cluster has gone on since.
    pub(super) fn keep_last_cluster(&mut self) {
        let [head] = Vec::from_iter(heads(&self.catalogs))[..] else { return };
        let mut kept = vec![head];
        while let Some(earlier) = self.catalogs.iter().find(|earlier| {
            kept.iter().all(|it| it.history != earlier.history)
                && kept.iter().any(|later| continues_own(later, earlier))
        }) {
            kept.push(earlier);
        }
        self.selected = Vec::from_iter(kept.iter().map(|catalog| catalog.history));
    }

    pub(super) fn unreadable(&self) -> impl Iterator<Item = History> {
        self.selected().filter(|catalog| catalog.unreadable.is_some()).map(|it| it.history)
    }

    pub(super) fn highest_revision(&self) -> i64 {
        self.catalogs.iter().filter_map(Catalog::newest).map(|it| it.revision).max().unwrap_or(0)
    }

    /// Leaves out the histories of other clusters. An unreadable one may be this cluster's, unless
    /// another cluster has continued it.
    pub(crate) fn keep_cluster(&mut self, id: u64) -> Result<()> {
        let is_own = |it: &Catalog| it.end.as_ref().is_some_and(|end| end.cluster_id == id);
        let is_foreign = |catalog: &Catalog| {
            let mut later = self.catalogs.iter().filter(|later| continues(later, catalog));
            catalog.unreadable.is_none()
                || later.any(|later| !is_own(later) || !continues_own(later, catalog))
        };
        let kept = self.selected().filter(|catalog| is_own(catalog) || !is_foreign(catalog));
        let kept = Vec::from_iter(kept.map(|catalog| catalog.history));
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

    /// The newest history that has `target`, if one cluster has written all the selected ones. The
    /// target never selects among clusters: the intended one may lack it, and the data of another
    /// cluster must not be restored in its place.
    pub(super) fn choose(&self, target: Target) -> Result<&Catalog> {
        let listed = list::describe_all(&self.catalogs);
        let is_last = |earlier: &&Catalog| !self.selected().any(|it| continues_own(it, earlier));
        let [last] = Vec::from_iter(self.selected().filter(is_last))[..] else {
            bail!("there are several generations; choose one with --history:\n{listed}");
        };
        // A moment of a forked history may be the other cluster's.
        let earlier = self.selected().rev().filter(|it| target != Target::End && !it.is_forked);
        let mut readable = once(last).chain(earlier).filter(|it| it.unreadable.is_none());
        let found = readable.find(|catalog| target.period(catalog).is_some());
        match (found, target, last.newest()) {
            (Some(found), ..) => {
                self.tell_of_others(found);
                Ok(found)
            }
            (None, Target::Time(at), Some(newest))
                if at > newest.unix_millis && last.unreadable.is_none() =>
            {
                bail!(
                    "cannot restore {target}: the cluster was idle before it, or its backup had \
                     stopped. Use --rev={} for the latest state. The backup has:\n{listed}",
                    newest.revision
                )
            }
            _ if last.unreadable.is_some() => {
                bail!("cannot restore {target}: {}. The backup has:\n{listed}", last.problems()[0])
            }
            _ => bail!(
                "cannot restore {target}: generation {} does not cover it. The backup \
                 has:\n{listed}",
                last.history
            ),
        }
    }

    /// Names the histories that have newer writes than the `chosen` one, or may have them.
    fn tell_of_others(&self, chosen: &Catalog) {
        for other in self.catalogs.iter().filter(|other| other.history != chosen.history) {
            let (history, end) = (other.history, other.newest().unwrap_or_default());
            let is_continued = self.catalogs.iter().any(|later| continues(later, other));
            if continues(other, chosen) {
                warn(&format!(
                    "the later generation {history} continues {}, up to {end}",
                    chosen.history
                ));
            } else if let Some(cause) = other.unreadable.as_ref().filter(|_| !is_continued) {
                warn(&format!(
                    "the generation {history} may have newer writes and higher revisions, but \
                     cannot be read: {cause}"
                ));
            }
        }
    }

    /// Fails unless the files of `catalog` can be decoded.
    fn check_key(&self, catalog: &Catalog) -> Result<()> {
        let history = catalog.history;
        if self.identity.is_some() && !catalog.layers.is_encrypted {
            print_error(&format!("Warning: the generation {history} is not encrypted"));
        }
        let checked = catalog.layers.check(self.identity.as_ref(), list::public_keys(catalog));
        checked.with_context(|| format!("cannot read the generation {history}"))
    }

    /// Restores `target` in a temporary folder, to read its keys.
    pub(crate) fn read(&self, target: Target) -> Result<Restoration> {
        let (cluster, scratch) = (super::restore::any_cluster()?, std::env::temp_dir());
        Restorer::new(self, self.choose(target)?, &cluster, &scratch).restore(target)
    }
}
