//! Replaces the data of a stopped member.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail, ensure};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{DEFAULT_NAME, DEFAULT_PEER_URL};
use coracle_core::recovery::RevisionChoice;
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::{NativeDisk, is_wal_file};

use super::revisions::highest_known_revision;
use super::state::{FinalizedState, RestoreSource};
use super::{MemberSettings, Owner, print_line};
use crate::utl::data_dir::{create_restore_dir, list_files};
use crate::utl::source::{StoppedMember, count_keys, open_overlay, stored_revision};
use crate::utl::staging::{STAGING_DIR, StagedState, create_staging_dir, finish_restore};
use crate::utl::{DataDir, ReceivedSnapshot, restore, shell_quote, swap};

/// What is in the member's directories before the restore.
#[derive(Default)]
struct OldData {
    description: String,
    cluster_id: Option<u64>,
    has_started: bool,
    /// The data's revision, if a cluster has run on it.
    served_revision: Option<i64>,
    /// Whether a member has run on the data, but its WAL is not in the WAL directory.
    is_wal_missing: bool,
    is_running: bool,
    members: Vec<Member>,
}

pub fn restore_member(parsed: &ParsedArgs, settings: &MemberSettings) -> Result<()> {
    let MemberSettings { dir, name, origin, .. } = settings;
    let is_dry_run = parsed.is_enabled("dry-run");
    let members = settings.members()?;
    let cluster = restore::cluster_from_members(
        &members,
        &settings.token,
        name,
        settings.local_peer_urls(&members),
    )?;
    let mut source = RestoreSource::open(parsed, &settings.backup_identity, &std::env::temp_dir())?;
    source.detect_own_directory(dir);
    settings.owner.map_or(Ok(()), Owner::check_can_chown)?;
    let old = match OldData::read(dir) {
        Err(error) if is_dry_run && error.kind() == ErrorKind::WouldBlock => OldData {
            is_running: true,
            ..OldData::with_description("the data of a running member")
        },
        read => read.map_err(|error| unusable_dir_error(dir, error))?,
    };
    let names = BTreeSet::from_iter(members.iter().map(|(name, _)| name.as_str()));
    settings.check_directories(&old, &source, names.len())?;
    print_line(&format!("Member:     {name}, with the settings of {origin}"));
    print_line(&format!("Cluster:    {}", Vec::from_iter(names.iter().copied()).join(", ")));
    print_line(&format!("Replaces:   {} in {}", old.description, dir.root.display()));

    let locked = (!is_dry_run).then(|| LockedDirs::open(settings)).transpose()?;
    let scratch = if is_dry_run { std::env::temp_dir() } else { create_staging_dir(dir)? };
    let state = source.read(&cluster, &scratch)?;
    settings.check_single_member(&state.members)?;
    let peer_urls = Vec::from_iter(members.iter().map(|(_, url)| url.clone()));
    // A dry run alongside a running member precedes the step that stops the cluster.
    if !old.is_running {
        source.check_peers(&state, &peer_urls, &settings.check_peers)?;
    }
    source.check_destination(&state, &peer_urls, settings.backup_to.as_ref())?;
    // Default to the old cluster ID, so that all members that still have their data derive the same
    // restore ID without coordination.
    let restore_id = match parsed.text("restore-id") {
        "" => format!("{:x}", old.cluster_id.unwrap_or_else(|| RandomState::new().hash_one(()))),
        given => given.to_owned(),
    };
    let mut arguments = state.arguments.clone();
    let seen = highest_known_revision(dir, settings.backup_to.as_ref());
    let finished = state.finish(&restore_id, seen.max(old.served_revision.unwrap_or(0)))?;
    old.reject_stale_restore_command(&finished)?;
    print_line(&finished.describe_revision());
    let FinalizedState { backend, temp_dir, .. } = finished;
    backend.close()?;
    drop(backend);
    let Some(locked) = locked else {
        print_line("Dry run: nothing was changed.");
        return Ok(());
    };
    locked.commit(StagedState { dir: dir.clone(), temp_dir })?;

    arguments.push(format!("--restore-id={restore_id}"));
    let listed = Vec::from_iter(members.iter().map(|(name, url)| format!("{name}={url}")));
    arguments.push(format!("--initial-cluster={}", listed.join(",")));
    arguments.push(format!("--initial-cluster-token={}", settings.token));
    arguments.extend(parsed.is_set("unit").then(|| format!("--unit={}", parsed.text("unit"))));
    for left in old.members.iter().filter(|it| !it.name.is_empty() && !names.contains(&*it.name)) {
        print_line(&format!(
            "{} is not in the restored cluster. To add it again, move its data aside.",
            left.name
        ));
    }
    let others = Vec::from_iter(names.into_iter().filter(|other| other != name));
    let is_pinned = parsed.is_set("restore-id") && (parsed.is_set("index") || parsed.is_set("rev"));
    if is_pinned && !others.is_empty() {
        print_line("Start the members once all of them have been restored.");
    } else {
        print_next_steps(settings, &others, source.kind_to_copy(), &arguments);
    }
    Ok(())
}

fn print_next_steps(
    settings: &MemberSettings,
    others: &[&str],
    copied: Option<&str>,
    arguments: &[String],
) {
    if others.is_empty() {
        return print_line("Now start the member.");
    }
    let copy = copied.map(|it| format!(" copy the {it} to the same path, and")).unwrap_or_default();
    let own = match settings.is_from_unit {
        true => "",
        false => " with that member's --name, --data-dir and any --wal-dir",
    };
    print_line(&format!("On {},{copy} run this{own}:", others.join(", ")));
    let words = Vec::from_iter(arguments.iter().map(|word| shell_quote(word)));
    print_line(&format!("  coracle restore {}", words.join(" ")));
    print_line("Start the members once all of them have been restored.");
}

impl MemberSettings {
    fn members(&self) -> Result<Vec<(String, String)>> {
        let MemberSettings { name, origin, .. } = self;
        let Some(members) = self.initial_cluster.clone() else {
            ensure!(
                !self.has_join,
                "the settings of {origin} have --join, but do not list the members; add \
                 --initial-cluster=NAME=PEER-URL,… with all members of the restored cluster"
            );
            return Ok(self.peer_urls.iter().map(|url| (name.clone(), url.clone())).collect());
        };
        ensure!(
            members.iter().any(|(listed, _)| listed == name),
            "this member's --name is {name:?}, which is not in --initial-cluster; specify its \
             name, or an --initial-cluster with all members of the restored cluster"
        );
        Ok(members)
    }

    /// This member's peer URLs. A member that has data needs no `--initial-advertise-peer-urls`, so
    /// they may come from `members`.
    fn local_peer_urls(&self, members: &[(String, String)]) -> Vec<String> {
        if self.peer_urls != [DEFAULT_PEER_URL] {
            return self.peer_urls.clone();
        }
        members.iter().filter(|(name, _)| *name == self.name).map(|(_, url)| url.clone()).collect()
    }

    fn check_directories(
        &self,
        old: &OldData,
        source: &RestoreSource,
        members: usize,
    ) -> Result<()> {
        let DataDir { root, snap, wal } = &self.dir;
        ensure!(
            self.is_wal_dir_known || !old.is_wal_missing,
            "{} has a database but no log; specify the member's --wal-dir, or --wal-dir={} if the \
             log is lost",
            root.display(),
            wal.display()
        );
        // The source must survive the restore, because the other members need it at the same path.
        ensure!(
            members == 1 || !source.is_within(snap),
            "the source is in {}, which the restore replaces; copy it elsewhere first",
            snap.display()
        );
        ensure!(
            members == 1 || !source.is_own_directory(),
            "the source is the data that the restore replaces. To continue with this member alone, \
             add --initial-cluster={}; to restore several members, copy the directory elsewhere \
             first",
            self.sole_member_list()
        );
        Ok(())
    }

    /// The value of `--initial-cluster` that lists only this member.
    fn sole_member_list(&self) -> String {
        let own = self.initial_cluster.iter().flatten().filter(|(name, _)| *name == self.name);
        Vec::from_iter(own.map(|(name, url)| format!("{name}={url}"))).join(",")
    }

    /// Without `--initial-cluster`, the restore creates a single-member cluster. Fails if that
    /// contradicts `saved`, the source's member list.
    fn check_single_member(&self, saved: &[Member]) -> Result<()> {
        let is_same = |only: &Member| {
            (self.name != DEFAULT_NAME || only.name == DEFAULT_NAME)
                && (self.peer_urls != [DEFAULT_PEER_URL] || only.peer_ur_ls == [DEFAULT_PEER_URL])
        };
        if self.initial_cluster.is_some() || (saved.len() <= 1 && saved.iter().all(is_same)) {
            return Ok(());
        }
        let urls = |it: &Member| {
            Vec::from_iter(it.peer_ur_ls.iter().map(|url| format!("{}={url}", it.name)))
        };
        bail!(
            "the settings of {} do not list the members, and the source has {}; add \
             --initial-cluster with the members of the restored cluster",
            self.origin,
            Vec::from_iter(saved.iter().flat_map(urls)).join(",")
        )
    }
}

impl OldData {
    fn with_description(description: &str) -> OldData {
        OldData { description: description.to_owned(), ..OldData::default() }
    }

    /// Inspects the existing data. Fails with [`ErrorKind::WouldBlock`] while a member is running.
    fn read(dir: &DataDir) -> io::Result<OldData> {
        let disk = open_overlay(dir)?;
        let has_log = !list_files(&dir.wal, is_wal_file)?.is_empty();
        if dir.has_etcd_database() {
            let database = std::fs::File::open(dir.database())?;
            // A running etcd holds this lock.
            database.try_lock_shared()?;
            let is_wal_missing = !dir.wal.exists();
            let served_revision = stored_revision(dir);
            return Ok(OldData {
                is_wal_missing,
                served_revision,
                ..OldData::with_description("etcd data")
            });
        }
        if !has_log && dir.coracle_files()?.is_empty() {
            return Ok(OldData::with_description("nothing"));
        }
        // Tolerate unreadable data: corruption is a common reason for a restore.
        let Ok(StoppedMember { identity, replayed, .. }) = StoppedMember::read_remains(dir, disk)
        else {
            let unreadable = OldData::with_description("unreadable data");
            let served_revision = stored_revision(dir);
            return Ok(OldData { is_wal_missing: !has_log, served_revision, ..unreadable });
        };
        let has_had_leader = replayed.last_term() > 0;
        let store = &replayed.state.store;
        let (revision, keys) = (store.current_revision(), count_keys(store));
        Ok(OldData {
            description: format!(
                "revision {revision} of cluster {:x} (keys: {keys})",
                identity.cluster_id
            ),
            cluster_id: Some(identity.cluster_id),
            served_revision: has_had_leader.then_some(revision),
            has_started: has_log,
            is_wal_missing: has_had_leader && !has_log,
            is_running: false,
            members: replayed.raft.members.clone(),
        })
    }

    /// Fails if the command printed by an earlier restore is reused after the cluster has run. The
    /// cluster ID would be the same, so a member that was not restored again would rejoin and undo
    /// the restore.
    fn reject_stale_restore_command(&self, new: &FinalizedState) -> Result<()> {
        const REMEDY: &str = "run the command here without --restore-id and --new-revision, and \
            then the one that it prints on all other members";
        let cluster_id = MemberIdentity::load(&new.backend)?.map(|own| own.cluster_id);
        ensure!(
            !self.has_started || cluster_id != self.cluster_id,
            "this member has run since it was restored by this command; to restore again, {REMEDY}"
        );
        if let Some(served) = self.served_revision
            && let Some(RevisionChoice::NewRevision(revision)) = new.mark.choice
        {
            ensure!(
                revision > served,
                "--new-revision is not above {served}, which this member has served; {REMEDY}"
            );
        }
        Ok(())
    }
}

fn unusable_dir_error(dir: &DataDir, error: io::Error) -> anyhow::Error {
    let root = dir.root.display();
    match error.kind() {
        ErrorKind::WouldBlock => anyhow!("a member is running in {root}; stop all members first"),
        _ => anyhow!("cannot use the data directory {root}: {error}"),
    }
}

/// The member's directories, locked so that no member can start in them.
struct LockedDirs {
    owner: Option<Owner>,
    /// The directories whose owner is changed at the commit. A failed restore leaves their owner
    /// unchanged.
    dirs_to_chown: Vec<PathBuf>,
    staging: PathBuf,
    /// If the process is killed, this restore marker keeps an empty member from bootstrapping a
    /// cluster.
    _marker: tempfile::TempDir,
    _disk: NativeDisk,
}

impl LockedDirs {
    fn open(settings: &MemberSettings) -> Result<LockedDirs> {
        let dir = &settings.dir;
        let member = dir.root.join("member");
        let owner = settings
            .owner
            .or_else(|| Owner::of_path(&member))
            .or_else(|| Owner::of_path(&dir.root));
        let is_new = |path: &&Path| !path.exists();
        let new = Vec::from_iter(dir.snap.ancestors().chain(dir.wal.ancestors()).filter(is_new));
        let mut dirs_to_chown = vec![member.clone(), dir.snap.clone(), dir.wal.clone()];
        // Change the data directory's owner only if it holds a member or is empty. Otherwise it may
        // be shared, like /srv.
        let mut entries = std::fs::read_dir(&dir.root).into_iter().flatten().flatten();
        if member.exists() || entries.all(|entry| entry.file_name() == "lost+found") {
            dirs_to_chown.push(dir.root.clone());
        }
        let disk = NativeDisk::open_with_wal(&dir.root, &dir.wal, true);
        let disk = disk.map_err(|error| unusable_dir_error(dir, error))?;
        if let Some(owner) = owner {
            new.into_iter().try_for_each(|directory| owner.chown_dir(directory))?;
            for directory in [&dir.snap, &dir.wal] {
                let locks = list_files(directory, |name| name == coracle_native::disk::LOCK_FILE)?;
                locks.iter().try_for_each(|lock| owner.chown_recursively(lock))?;
            }
        }
        finish_restore(dir)?;
        let staging = dir.snap.join(STAGING_DIR);
        Ok(LockedDirs {
            owner,
            dirs_to_chown,
            staging,
            _marker: create_restore_dir(&dir.root)?,
            _disk: disk,
        })
    }

    fn commit(self, staged: StagedState) -> Result<()> {
        let dir = staged.dir.clone();
        if let Some(owner) = self.owner {
            owner.chown_recursively(staged.temp_dir.path())?;
            self.dirs_to_chown.iter().try_for_each(|directory| owner.chown_dir(directory))?;
        }
        let kept = swap::commit(staged)?;
        ReceivedSnapshot::remove_all(&dir)?;
        let kept = Vec::from_iter(kept.iter().map(|path| path.display().to_string()));
        match kept.is_empty() {
            true => print_line("Restored."),
            false => print_line(&format!("Restored. The old files are in {}.", kept.join(" and "))),
        }
        Ok(())
    }
}

impl Drop for LockedDirs {
    fn drop(&mut self) {
        // A rejected restore leaves this directory empty.
        _ = std::fs::remove_dir(&self.staging);
    }
}
