//! `backup verify`: replays each snapshot's logs, and compares the result with the next snapshot.
//! The last logs are compared with a hash that the cluster has recorded.

use std::time::Duration;

use anyhow::{Result, bail};
use coracle_api::go::format_duration;
use coracle_backup::catalog::Catalog;
use coracle_backup::format::{KvHash, Position, Span};
use coracle_backup::problem::Problem;
use coracle_backup::time;
use coracle_core::mvcc::HashKvSteps;
use coracle_ctl::args::ParsedArgs;

use super::restoration::{BadFile, RestoredBackup, Restorer, with_last_restore_point};
use super::{Backup, Progress, RestoreTarget};
use crate::utl::restore::placeholder_cluster;
use crate::utl::{Failure, print};

pub(in crate::utl) fn verify(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (backup, cluster, scratch) =
        (Backup::from_args(parsed)?, placeholder_cluster()?, std::env::temp_dir());
    let mut problems = Vec::new();
    for catalog in backup.selected() {
        print(&format!("history {}\n", catalog.generation));
        if catalog.read_error.is_some() {
            problems.extend(catalog.problems().iter().map(Problem::to_string));
            continue;
        }
        if let Err(error) = backup.check_key(catalog) {
            problems.push(format!("{error:#}"));
            continue;
        }
        let restorer = Restorer::new(&backup, catalog, &cluster, &scratch);
        let hash = catalog.end_marker.as_ref().and_then(|end| end.hash);
        let mut verification =
            Verification { catalog, restorer, hash, problems: catalog.problems() };
        let mut before = None;
        for period in catalog.restorable_spans() {
            verification.verify_span(period, before.replace(period.to))?;
        }
        // Check the logs that the replay skipped: overlapping ones, and those after a corrupt one.
        let is_unread = |log: &&Span| !verification.restorer.intact_logs.contains(log);
        let unread = Vec::from_iter(catalog.logs.iter().filter(is_unread).copied());
        for (index, log) in unread.iter().enumerate() {
            let checked = verification.restorer.check_log(*log, &unread[index + 1..]);
            let name = catalog.log_name(*log);
            if checked.is_err() && !verification.problems.iter().any(|it| it.affects_file(&name)) {
                verification.collect_problem(checked)?;
            }
        }
        verification.print_caveats();
        if verification.problems.is_empty() {
            continue;
        }
        let current = Catalog::read(&backup.destination, catalog.generation)?;
        for problem in verification.problems {
            match problem.missing_file().filter(|name| current.has_expired(name)) {
                Some(name) => print(&format!("  {name} expired during the check\n")),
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
    /// The hash that the cluster recorded, until it has been compared.
    hash: Option<KvHash>,
    problems: Vec<Problem>,
}

impl Verification<'_> {
    /// Prints what a successful verification of the generation does not prove.
    fn print_caveats(&self) {
        if self.hash.is_some()
            || self.catalog.end_marker.as_ref().is_none_or(|end| end.hash.is_none())
        {
            print("  no cluster hash could be compared with the newest keys\n");
        }
        if self.catalog.is_forked {
            print(&format!("  {}\n", super::list::FORKED_NOTICE));
        }
        if let Some(last) = self.catalog.newest_position().filter(|last| last.unix_millis != 0) {
            let age = Duration::from_secs(time::now().saturating_sub(last.unix_millis) / 1_000);
            print(&format!(
                "  the last write in this generation is {} old\n",
                format_duration(age)
            ));
        }
    }

    /// Records an error about a backup file as a problem, and propagates any other error.
    fn collect_problem<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        result.map(Some).or_else(|error| {
            self.problems.push(error.downcast::<BadFile>()?.0);
            Ok(None)
        })
    }

    fn verify_span(&mut self, period: Span, before: Option<Position>) -> Result<()> {
        let mut state = None;
        let is_within = |it: &&Position| (period.from.index..=period.to.index).contains(&it.index);
        for &snapshot in self.catalog.snapshots.iter().filter(is_within) {
            state = self.replay_to(state, snapshot)?;
            let last = state.as_ref().map(|state| state.position).or(before);
            let imported =
                self.restorer.import(snapshot).map_err(|it| with_last_restore_point(it, last));
            let Some(imported) = self.collect_problem(imported)? else { continue };
            match &state {
                Some(replayed) if hashes(replayed)? != hashes(&imported)? => {
                    let name = self.catalog.snapshot_name(snapshot);
                    let fault = "differs from the result of the logs before it";
                    self.problems.push(Problem::in_file(&name, fault));
                }
                Some(_) => {
                    print(&format!("  {snapshot}: the logs and the snapshot have equal hashes\n"))
                }
                None => print(&format!("  {snapshot}: restored the snapshot\n")),
            }
            state = Some(imported);
        }
        if let Some(state) = self.replay_to(state, period.to)? {
            let (KvHash { value, compact_revision, .. }, keys) =
                (hash_at(&state, 0)?, state.replay.store().key_count());
            print(&format!(
                "  {}: restored (keys: {keys}, hash: {value}, compacted: {compact_revision})\n",
                period.to
            ));
        }
        Ok(())
    }

    /// Applies the logs up to `to`; `None` if one of them cannot be used.
    fn replay_to(
        &mut self,
        state: Option<RestoredBackup>,
        to: Position,
    ) -> Result<Option<RestoredBackup>> {
        let Some(mut state) = state else { return Ok(None) };
        let mut compare = |state: &RestoredBackup| {
            // Hashes are comparable only at the same compact revision.
            let is_due = |hash: &mut KvHash| {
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
        let advanced =
            self.restorer.replay_to(&mut state, RestoreTarget::Index(to.index), to, &mut compare);
        Ok(self.collect_problem(advanced)?.map(|()| state))
    }
}

fn hashes(state: &RestoredBackup) -> Result<(KvHash, u32)> {
    Ok((hash_at(state, 0)?, state.replay.hash_of_leases_and_users()?))
}

fn hash_at(state: &RestoredBackup, revision: i64) -> Result<KvHash> {
    let (mut steps, mut progress) = (HashKvSteps::new(revision), Progress::new());
    loop {
        if let Some(hash) = steps.step(state.replay.store())?.transpose()? {
            return Ok(KvHash {
                value: hash.hash,
                revision: hash.hash_revision,
                compact_revision: hash.compact_revision,
            });
        }
        progress.report(|| format!("hashing revision {}", state.position.revision))?;
    }
}
