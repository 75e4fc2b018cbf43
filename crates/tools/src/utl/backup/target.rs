//! The moment that is to be restored.

use std::fmt;

use anyhow::{Result, anyhow, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::format::{Position, Span};
use coracle_backup::time;
use coracle_ctl::args::Parsed;

use crate::utl::print_error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    End,
    /// The state just after the command that has made this revision.
    Revision(i64),
    Time(u64),
    Index(u64),
}

impl Target {
    pub(crate) fn of(parsed: &Parsed) -> Result<Target> {
        let given: Vec<_> =
            ["rev", "time", "index"].into_iter().filter(|it| parsed.is_set(it)).collect();
        ensure!(given.len() <= 1, "specify only one of --{}", given.join(" and --"));
        Ok(match given[..] {
            ["rev"] => {
                ensure!(parsed.int64("rev") > 0, "--rev must be 1 or more");
                Target::Revision(parsed.int64("rev"))
            }
            ["time"] => {
                let understood = time::parse(parsed.text("time")).map_err(|it| anyhow!(it))?;
                print_error(&understood.sentence);
                Target::Time(understood.unix_millis)
            }
            ["index"] => Target::Index(parsed.uint64("index")),
            _ => Target::End,
        })
    }

    /// For a command with one argument: fails if further ones may be the rest of `--time`.
    pub(in crate::utl) fn check_quotes(parsed: &Parsed) -> Result<()> {
        ensure!(
            parsed.arguments.len() <= 1 || !parsed.is_set("time"),
            "specify one source, and quote a time that has spaces, as in --time='2027-01-31 14:05'"
        );
        Ok(())
    }

    /// The period that contains this moment.
    pub(super) fn period(self, catalog: &Catalog) -> Option<Span> {
        catalog.periods().into_iter().find(|Span { from, to }| match self.resolve(catalog) {
            Target::End => false,
            Target::Revision(revision) => (from.revision..=to.revision).contains(&revision),
            Target::Time(at) => (from.unix_millis..=to.unix_millis).contains(&at),
            Target::Index(index) => (from.index..=to.index).contains(&index),
        })
    }

    /// Replaces the end by its index, unless the marker that tells it may be lost. Files after the
    /// marker count, because the writer may have failed to replace it. After a fork they do not:
    /// they may be from either cluster.
    pub(super) fn resolve(self, catalog: &Catalog) -> Target {
        match (self, &catalog.end) {
            (Target::End, Some(end)) if catalog.damaged_ends.is_empty() => {
                let newest = catalog.newest().filter(|_| !catalog.is_forked);
                Target::Index(newest.unwrap_or(end.position).index)
            }
            _ => self,
        }
    }

    /// Whether a restore can begin with the snapshot at `position`.
    pub(super) fn follows(self, position: Position) -> bool {
        match self {
            Target::End => true,
            // Leases or users may have changed between a revision and its snapshot.
            Target::Revision(revision) => position.revision < revision,
            Target::Time(at) => (1..=at).contains(&position.unix_millis),
            Target::Index(index) => position.index <= index,
        }
    }

    pub(super) fn is_reached(self, position: Position) -> bool {
        match self {
            Target::Revision(revision) => position.revision >= revision,
            Target::Index(index) => position.index >= index,
            Target::End | Target::Time(_) => false,
        }
    }

    /// Whether the command with this index and time comes after the moment.
    pub(super) fn precedes(self, index: u64, unix_millis: u64) -> bool {
        matches!(self, Target::Index(last) if last < index)
            || matches!(self, Target::Time(at) if at < unix_millis)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::End => f.write_str("the end"),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Time(at) => f.write_str(&time::show(*at)),
            Target::Index(index) => write!(f, "index {index}"),
        }
    }
}
