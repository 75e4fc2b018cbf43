//! The target of a point-in-time recovery.

use std::fmt;

use anyhow::{Result, anyhow, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::format::{Position, Span};
use coracle_backup::time;
use coracle_ctl::args::ParsedArgs;

use crate::utl::print_error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestoreTarget {
    Latest,
    /// The state just after the command that created this revision.
    Revision(i64),
    Time(u64),
    Index(u64),
}

impl RestoreTarget {
    pub(crate) fn from_flags(parsed: &ParsedArgs) -> Result<RestoreTarget> {
        let given: Vec<_> =
            ["rev", "time", "index"].into_iter().filter(|it| parsed.is_set(it)).collect();
        ensure!(given.len() <= 1, "specify only one of --{}", given.join(" and --"));
        Ok(match given[..] {
            ["rev"] => {
                ensure!(parsed.int64("rev") > 0, "--rev must be 1 or more");
                RestoreTarget::Revision(parsed.int64("rev"))
            }
            ["time"] => {
                let parsed_time = time::parse(parsed.text("time")).map_err(|it| anyhow!(it))?;
                print_error(&parsed_time.explanation);
                RestoreTarget::Time(parsed_time.unix_millis)
            }
            ["index"] => RestoreTarget::Index(parsed.uint64("index")),
            _ => RestoreTarget::Latest,
        })
    }

    /// For a command that takes one argument: fails if extra arguments may be the unquoted rest of
    /// `--time`.
    pub(in crate::utl) fn check_time_is_quoted(parsed: &ParsedArgs) -> Result<()> {
        ensure!(
            parsed.arguments.len() <= 1 || !parsed.is_set("time"),
            "specify one source, and quote a time that has spaces, as in --time='2027-01-31 14:05'"
        );
        Ok(())
    }

    /// The restorable span that contains this target.
    pub(super) fn containing_span(self, catalog: &Catalog) -> Option<Span> {
        catalog.restorable_spans().into_iter().find(|Span { from, to }| {
            match self.resolve(catalog) {
                RestoreTarget::Latest => false,
                RestoreTarget::Revision(revision) => {
                    (from.revision..=to.revision).contains(&revision)
                }
                RestoreTarget::Time(at) => (from.unix_millis..=to.unix_millis).contains(&at),
                RestoreTarget::Index(index) => (from.index..=to.index).contains(&index),
            }
        })
    }

    /// Resolves `Latest` to a log index, unless the end marker that records the index may be lost.
    /// Files newer than the marker are included, because the writer may have failed to update it.
    /// In a forked generation they are ignored, because either cluster may have written them.
    pub(super) fn resolve(self, catalog: &Catalog) -> RestoreTarget {
        match (self, &catalog.end_marker) {
            (RestoreTarget::Latest, Some(end)) if catalog.corrupt_markers.is_empty() => {
                let newest = catalog.newest_position().filter(|_| !catalog.is_forked);
                RestoreTarget::Index(newest.unwrap_or(end.position).index)
            }
            _ => self,
        }
    }

    /// Whether a restore can begin with the snapshot at `position`.
    pub(super) fn can_start_from(self, position: Position) -> bool {
        match self {
            RestoreTarget::Latest => true,
            // Leases or users may have changed between a revision and its snapshot.
            RestoreTarget::Revision(revision) => position.revision < revision,
            RestoreTarget::Time(at) => (1..=at).contains(&position.unix_millis),
            RestoreTarget::Index(index) => position.index <= index,
        }
    }

    pub(super) fn is_reached(self, position: Position) -> bool {
        match self {
            RestoreTarget::Revision(revision) => position.revision >= revision,
            RestoreTarget::Index(index) => position.index >= index,
            RestoreTarget::Latest | RestoreTarget::Time(_) => false,
        }
    }

    /// Whether this target precedes the command with this index and time.
    pub(super) fn precedes(self, index: u64, unix_millis: u64) -> bool {
        matches!(self, RestoreTarget::Index(last) if last < index)
            || matches!(self, RestoreTarget::Time(at) if at < unix_millis)
    }
}

impl fmt::Display for RestoreTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreTarget::Latest => f.write_str("the end"),
            RestoreTarget::Revision(revision) => write!(f, "revision {revision}"),
            RestoreTarget::Time(at) => f.write_str(&time::format_millis(*at)),
            RestoreTarget::Index(index) => write!(f, "index {index}"),
        }
    }
}
