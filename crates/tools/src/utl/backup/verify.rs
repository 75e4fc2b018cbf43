//! `backup verify`: replays each snapshot's logs, and compares the result with the next snapshot.
//! The last logs are compared with a hash that the cluster has recorded.

use std::time::Duration;

use anyhow::{Result, bail};
use coracle_api::go::format_duration;
use coracle_backup::catalog::Catalog;
use coracle_backup::format::{Hash, Position, Span};
use coracle_backup::problem::Problem;
use coracle_backup::time;
use coracle_core::mvcc::HashKvSteps;
use coracle_ctl::args::Parsed;

use super::restoration::{BadFile, Restoration, Restorer, with_last_moment};
use super::{Backup, Progress, Target};
use crate::utl::restore::any_cluster;
use crate::utl::{Failure, print};

pub(in crate::utl) fn verify(parsed: &Parsed) -> Result<String, Failure> {
    let (backup, cluster, scratch) = (Backup::of(parsed)?, any_cluster()?, std::env::temp_dir());
    let mut problems = Vec::new();
    for catalog in backup.selected() {
        print(&format!("history {}\n", catalog.history));
        if catalog.unreadable.is_some() {
            problems.extend(catalog.problems().iter().map(Problem::to_string));
            continue;
        }
        if let Err(error) = backup.check_key(catalog) {
            problems.push(format!("{error:#}"));
            continue;
        }
        let restorer = Restorer::new(&backup, catalog, &cluster, &scratch);
        let hash = catalog.end.as_ref().and_then(|end| end.hash);
        let mut verification =
            Verification { catalog, restorer, hash, problems: catalog.problems() };
        let mut before = None;
        for period in catalog.periods() {
            verification.period(period, before.replace(period.to))?;
        }
        // A replay leaves out overlapping files, and those after a damaged one.
        let is_unread = |log: &&Span| !verification.restorer.intact_logs.contains(log);
        let unread = Vec::from_iter(catalog.logs.iter().filter(is_unread).copied());
        for (place, log) in unread.iter().enumerate() {
            let checked = verification.restorer.check_log(*log, &unread[place + 1..]);
            let name = catalog.log_name(*log);
            if checked.is_err() && !verification.problems.iter().any(|it| it.concerns(&name)) {
                verification.note(checked)?;
            }
        }
        verification.print_limits();
        if verification.problems.is_empty() {
            continue;
        }
        let current = Catalog::read(&backup.destination, catalog.history)?;
        for problem in verification.problems {
            match problem.missing_file().filter(|name| current.has_expired(name)) {
                Some(name) => _ = print(&format!("  {name} expired during the check\n")),
                None => problems.push(problem.to_string()),
            }
        }
    }
    match problems.is_empty() {
        true => Ok("The backup is intact.\n".to_owned()),
        false => Err(Failure::error(problems.join("\nError: "))),
    }
}

struct Verification<'a> {
    catalog: &'a Catalog,
    restorer: Restorer<'a>,
    /// The cluster's hash, until it has been compared.
    hash: Option<Hash>,
    problems: Vec<Problem>,
}

impl Verification<'_> {
    /// Says what an intact history does not prove.
    fn print_limits(&self) {
        if self.hash.is_some() || self.catalog.end.as_ref().is_none_or(|end| end.hash.is_none()) {
            print("  no cluster hash could be compared with the newest keys\n");
        }
        if self.catalog.is_forked {
            print(&format!("  {}\n", super::list::FORKED));
        }
        if let Some(last) = self.catalog.newest().filter(|last| last.unix_millis != 0) {
            let age = Duration::from_secs(time::now().saturating_sub(last.unix_millis) / 1_000);
            print(&format!(
                "  the last write in this generation is {} old\n",
                format_duration(age)
            ));
        }
    }

    /// Collects an error about the backup, and returns any other one.
    fn note<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        result.map(Some).or_else(|error| {
            self.problems.push(error.downcast::<BadFile>()?.0);
            Ok(None)
        })
    }

    fn period(&mut self, period: Span, before: Option<Position>) -> Result<()> {
        let mut state = None;
        let is_within = |it: &&Position| (period.from.index..=period.to.index).contains(&it.index);
        for &snapshot in self.catalog.snapshots.iter().filter(is_within) {
            state = self.advance(state, snapshot)?;
            let last = state.as_ref().map(|state| state.position).or(before);
            let imported = self.restorer.import(snapshot).map_err(|it| with_last_moment(it, last));
            let Some(imported) = self.note(imported)? else { continue };
            match &state {
                Some(replayed) if hashes(replayed)? != hashes(&imported)? => {
                    let name = self.catalog.snapshot_name(snapshot);
                    let fault = "differs from the result of the logs before it";
                    self.problems.push(Problem::of_file(&name, fault));
                }
                Some(_) => {
                    _ = print(&format!(
                        "  {snapshot}: the logs and the snapshot have equal hashes\n"
                    ))
                }
                None => _ = print(&format!("  {snapshot}: restored the snapshot\n")),
            }
            state = Some(imported);
        }
        if let Some(state) = self.advance(state, period.to)? {
            let (Hash { value, compact_revision, .. }, keys) =
                (hash_at(&state, 0)?, state.replay.store().key_count());
            print(&format!(
                "  {}: restored (keys: {keys}, hash: {value}, compacted: {compact_revision})\n",
                period.to
            ));
        }
        Ok(())
    }

    /// Applies the logs up to `to`; `None` if one of them cannot be used.
    fn advance(&mut self, state: Option<Restoration>, to: Position) -> Result<Option<Restoration>> {
        let Some(mut state) = state else { return Ok(None) };
        let mut compare = |state: &Restoration| {
            // Hashes are equal only at equal compactions.
            let is_due = |hash: &mut Hash| {
                state.position.revision >= hash.revision
                    && state.replay.store().compact_revision() == hash.compact_revision
            };
            let Some(hash) = self.hash.take_if(is_due) else { return Ok(()) };
            if hash_at(state, hash.revision)? != hash {
                bail!("the restored keys differ from the cluster's at revision {}", hash.revision);
            }
            print(&format!("  revision {}: the hash matches the cluster's\n", hash.revision));
            Ok(())
        };
        compare(&state)?;
        let advanced = self.restorer.advance(&mut state, Target::Index(to.index), to, &mut compare);
        Ok(self.note(advanced)?.map(|()| state))
    }
}

fn hashes(state: &Restoration) -> Result<(Hash, u32)> {
    Ok((hash_at(state, 0)?, state.replay.hash_of_leases_and_users()?))
}

fn hash_at(state: &Restoration, revision: i64) -> Result<Hash> {
    let (mut steps, mut progress) = (HashKvSteps::new(revision), Progress::new());
    loop {
        if let Some(hash) = steps.step(state.replay.store())?.transpose()? {
            return Ok(Hash {
                value: hash.hash,
                revision: hash.hash_revision,
                compact_revision: hash.compact_revision,
            });
        }
        progress.report(|| format!("hashing revision {}", state.position.revision))?;
    }
}
