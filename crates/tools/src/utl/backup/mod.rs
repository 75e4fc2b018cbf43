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

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::{Address, Patient};
use coracle_backup::encoding::Identity;
use coracle_ctl::args::Parsed;

pub use self::at_start::{BackupEnd, StagedRestore, finish_restore};
pub(super) use self::list::list;
pub(crate) use self::progress::Progress;
use self::progress::Terminal;
pub(crate) use self::restoration::Restoration;
use self::restoration::Restorer;
pub(super) use self::restore::restore;
pub(crate) use self::target::Target;
pub(super) use self::verify::verify;
use super::{Failure, only_argument};
use crate::utl::print_error;

pub(crate) struct Backup {
    destination: Patient,
    identity: Option<Identity>,
    /// The histories that `--history` selects; at least one.
    catalogs: Vec<Catalog>,
    /// The highest revision of all histories.
    highest_revision: i64,
}

impl Backup {
    fn of(parsed: &Parsed) -> Result<Backup, Failure> {
        let address = only_argument(parsed, "give the backup's folder or s3://BUCKET/PREFIX")?;
        Ok(Backup::open(&address, parsed.text("history"), parsed.text("identity"))?)
    }

    /// `history` and `identity` are the values of these flags, and may be empty.
    pub(crate) fn open(address: &str, history: &str, identity: &str) -> Result<Backup> {
        let identity = (!identity.is_empty()).then(|| Identity::read(identity)).transpose()?;
        let destination = Patient::new(Address::parse(address)?.open(&[])?, Arc::new(Terminal));
        let mut catalogs = Catalog::all(&destination)?;
        let highest_revision =
            catalogs.iter().filter_map(Catalog::newest).map(|it| it.revision).max().unwrap_or(0);
        let all = list::describe_all(&catalogs);
        catalogs.retain(|catalog| catalog.history.to_string().starts_with(history));
        ensure!(!catalogs.is_empty(), "{destination} has no history {history:?}, but:\n{all}");
        Ok(Backup { destination, identity, catalogs, highest_revision })
    }

    /// Leaves out the histories of other clusters.
    pub(crate) fn keep_cluster(&mut self, id: u64) -> Result<()> {
        let (all, count) = (list::describe_all(&self.catalogs), self.catalogs.len());
        self.catalogs.retain(|it| it.end.as_ref().is_some_and(|end| end.cluster_id == id));
        ensure!(
            !self.catalogs.is_empty(),
            "no history is from this cluster ({id:x}); choose one with --history:\n{all}"
        );
        if self.catalogs.len() < count {
            print_error(
                "Reading this cluster's history; --history chooses one from before a restore.",
            );
        }
        Ok(())
    }

    /// The only history, if it has `target`. The target never selects among several: the intended
    /// one may lack it, and the data of another cluster must not be restored in its place.
    fn choose(&self, target: Target) -> Result<&Catalog> {
        let listed = list::describe_all(&self.catalogs);
        let [only] = &self.catalogs[..] else {
            bail!("there are several histories; choose one with --history:\n{listed}");
        };
        match (target, only.newest()) {
            _ if target.period(only).is_some() => Ok(only),
            (Target::Time(at), Some(last)) if at > last.unix_millis => bail!(
                "cannot restore {target}: the cluster was idle before it, or its backup had \
                 stopped. The newest keys are those of --rev={}. The backup has:\n{listed}",
                last.revision
            ),
            _ => bail!("cannot restore {target}. The backup has:\n{listed}"),
        }
    }

    /// Fails unless the files of `catalog` can be decoded.
    fn check_key(&self, catalog: &Catalog) -> Result<()> {
        let history = catalog.history;
        if self.identity.is_some() && !catalog.layers.is_encrypted {
            print_error(&format!("Warning: the history {history} is not encrypted"));
        }
        let checked = catalog.layers.check(self.identity.as_ref(), list::public_keys(catalog));
        checked.with_context(|| format!("cannot read the history {history}"))
    }

    /// Restores `target` in a temporary folder, to read its keys.
    pub(crate) fn read(&self, target: Target) -> Result<Restoration> {
        let (cluster, scratch) = (super::restore::any_cluster()?, std::env::temp_dir());
        Restorer::new(self, self.choose(target)?, &cluster, &scratch).restore(target)
    }
}
