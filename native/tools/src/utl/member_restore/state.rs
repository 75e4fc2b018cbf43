//! Loads the restore source, at the chosen point in time, into a temporary data directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind, IsTerminal};
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use coracle_backup::catalog::Catalog;
use coracle_backup::destination::Address;
use coracle_core::api::etcdserverpb::Member;
use coracle_core::backend::Backend;
use coracle_core::recovery::{ForcedMember, RecoveryMark, RevisionChoice};
use coracle_core::snapshot::{BackupReplay, NewCluster, Sha256};
use coracle_ctl::args::ParsedArgs;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::ResolvedAddress;
use coracle_net::urls::Url;
use futures_util::future::join_all;
use tempfile::{NamedTempFile, TempDir};
use tokio::time::timeout;

use super::directory::{self, Survivor};
use super::{CheckPeersFn, print_line};
use crate::utl::backup::{Backup, FormerMembers, Progress, RestoreTarget, Restorer, catch_signals};
use crate::utl::data_dir::create_restore_dir;
use crate::utl::revision_flags::{check_choice, choice_flag, describe_choice, revision_choice};
use crate::utl::source::{count_keys, open_locked_overlay, open_overlay};
use crate::utl::{DataDir, restore, snapshot_file};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The source of a restore: the command's argument, with the flags that select a point in time.
pub(super) struct RestoreSource<'a> {
    parsed: &'a ParsedArgs,
    address: Address,
    target: RestoreTarget,
    choice: Option<RevisionChoice>,
    kind: RestoreSourceKind,
    /// The copy of standard input, if that is the source.
    stdin_copy: Option<NamedTempFile>,
}

enum RestoreSourceKind {
    Snapshot,
    Directory(DataDir),
    /// The directories of the member that is restored.
    OwnDirectory(DataDir),
    Backup(Backup),
}

/// A state that was read from the source, and has no cluster ID yet.
pub(super) struct SourceState {
    replay: BackupReplay,
    /// The members of the cluster that it was saved from.
    pub(super) members: Vec<Member>,
    /// The command-line arguments that select exactly this state in a later run.
    pub(super) arguments: Vec<String>,
    /// A value that identifies the point in time. The cluster ID is derived from it.
    fingerprint: u64,
    mark: RecoveryMark,
    /// The highest term known to the source.
    term: u64,
    /// Set if the source is a data directory.
    survivor: Option<Survivor>,
    /// The temporary data directory. It is the last field, so that its files are closed before it
    /// is removed.
    temp_dir: TempDir,
}

pub(super) struct FinalizedState {
    pub(super) backend: Arc<Backend>,
    pub(super) mark: RecoveryMark,
    /// The revision of the state, before the raise.
    pub(super) revision: i64,
    pub(super) temp_dir: TempDir,
}

impl<'a> RestoreSource<'a> {
    /// Opens the source. `own_identity` is the member's `--backup-identity`. Standard input is
    /// copied to `scratch`.
    pub(super) fn open(
        parsed: &'a ParsedArgs,
        own_identity: &str,
        scratch: &Path,
    ) -> Result<RestoreSource<'a>> {
        RestoreTarget::check_time_is_quoted(parsed)?;
        let [argument] = &parsed.arguments[..] else {
            bail!(
                "specify one source: a snapshot file or -, a backup or data directory, or \
                 s3://BUCKET/PREFIX"
            );
        };
        let choice = revision_choice(parsed)?;
        let stdin_copy = (argument == b"-").then(|| copy_stdin(scratch)).transpose()?;
        let address = match &stdin_copy {
            Some(copy) => Address::Directory(copy.path().to_owned()),
            None => Address::parse(&String::from_utf8_lossy(argument))?,
        };
        let target = RestoreTarget::from_flags(parsed)?;
        let kind = match RestoreSourceKind::detect_non_backup(&address)? {
            Some(kind) => {
                let is_given = |flag: &&str| parsed.is_set(flag);
                if let Some(flag) = ["time", "index", "history"].into_iter().find(is_given) {
                    bail!("--{flag} needs a backup; this source has only one point in time");
                }
                kind
            }
            None => {
                let identity = match parsed.text("identity") {
                    "" if Path::new(own_identity).is_file() => own_identity,
                    given => given,
                };
                let generation = parsed.text("history");
                let mut backup = Backup::open(&address.to_string(), generation, identity)?;
                if generation.is_empty() {
                    backup.select_latest_cluster();
                }
                RestoreSourceKind::Backup(backup)
            }
        };
        Ok(RestoreSource { parsed, address, target, choice, kind, stdin_copy })
    }

    /// What the operator must copy to the other members ("file" or "directory"), or `None` for a
    /// backup.
    pub(super) fn kind_to_copy(&self) -> Option<&'static str> {
        match self.kind {
            RestoreSourceKind::Snapshot => Some("file"),
            RestoreSourceKind::Directory(_) | RestoreSourceKind::OwnDirectory(_) => {
                Some("directory")
            }
            RestoreSourceKind::Backup(_) => None,
        }
    }

    /// If the source is the member's own data, reads it from `own`, which knows the WAL directory.
    /// Except in a dry run, the caller must hold the member's locks while it reads.
    pub(super) fn detect_own_directory(&mut self, own: &DataDir) {
        if let RestoreSourceKind::Directory(dir) = &self.kind
            && let Ok(snap) = dir.snap.canonicalize()
            && own.snap.canonicalize().is_ok_and(|it| it == snap)
        {
            self.kind = RestoreSourceKind::OwnDirectory(own.clone());
        }
    }

    pub(super) fn is_own_directory(&self) -> bool {
        matches!(self.kind, RestoreSourceKind::OwnDirectory(_))
    }

    pub(super) fn is_within(&self, directory: &Path) -> bool {
        let Address::Directory(path) = &self.address else { return false };
        let starts_with = |root| path.canonicalize().is_ok_and(|path| path.starts_with(root));
        directory.canonicalize().is_ok_and(starts_with)
    }

    /// Restores into a new directory within `scratch`, and prints what it has read.
    pub(super) fn read(&self, cluster: &NewCluster, scratch: &Path) -> Result<SourceState> {
        catch_signals();
        let mut state = match &self.kind {
            RestoreSourceKind::Snapshot => {
                self.read_snapshot(&self.address.to_string(), cluster, scratch)?
            }
            RestoreSourceKind::Directory(dir) | RestoreSourceKind::OwnDirectory(dir) => {
                self.read_directory(dir, cluster, scratch)?
            }
            RestoreSourceKind::Backup(backup) => self.read_backup(backup, cluster, scratch)?,
        };
        let source = match &self.address {
            _ if self.stdin_copy.is_some() => "-".to_owned(),
            Address::Directory(given) => path::absolute(given)?.display().to_string(),
            bucket => bucket.to_string(),
        };
        state.arguments.insert(0, source);
        state.arguments.extend(self.choice.map(choice_flag));
        Ok(state)
    }

    fn read_directory(
        &self,
        dir: &DataDir,
        cluster: &NewCluster,
        scratch: &Path,
    ) -> Result<SourceState> {
        let is_locked = self.is_own_directory() && !self.parsed.is_enabled("dry-run");
        let disk = if is_locked { open_locked_overlay(dir)? } else { open_overlay(dir)? };
        let temp_dir = create_restore_dir(scratch)?;
        let file = temp_dir.path().join("snapshot.db");
        let survivor = directory::export(dir, disk, &file)?;
        let mut state = self.read_snapshot(&file.to_string_lossy(), cluster, scratch)?;
        state.mark.committed_revision = survivor.committed_revision;
        state.mark.highest_revision = state.mark.highest_revision.max(survivor.highest_revision);
        state.mark.source = survivor.source.or(state.mark.source);
        state.term = survivor.term;
        state.survivor = Some(survivor);
        Ok(state)
    }

    fn read_backup(
        &self,
        backup: &Backup,
        cluster: &NewCluster,
        scratch: &Path,
    ) -> Result<SourceState> {
        let catalog = backup.choose_generation(self.target).or_else(|error| {
            // Generation directories are readable only by their owner, whatever their parent's
            // mode, so check for a permission error.
            if let Address::Directory(parent) = &self.address {
                let mut unreadable = backup.unreadable_generations();
                unreadable.try_for_each(|it| check_permission(&parent.join(it.to_string())))?;
            }
            Err(error)
        })?;
        let restored = Restorer::new(backup, catalog, cluster, scratch).restore(self.target)?;
        let (generation, position) = (catalog.generation, restored.position);
        let keys = count_keys(restored.replay.store());
        print_line(&format!("Source:     {position} of generation {generation} (keys: {keys})"));
        let mut arguments =
            vec![format!("--history={generation}"), format!("--index={}", position.index)];
        if self.parsed.is_set("identity") {
            let identity = path::absolute(self.parsed.text("identity"))?;
            arguments.push(format!("--identity={}", identity.display()));
        }
        Ok(SourceState {
            members: restored.members.started_members(),
            replay: restored.replay,
            arguments,
            fingerprint: position.command,
            mark: backup.recovery_mark(catalog, self.choice),
            survivor: None,
            term: catalog.end_marker.as_ref().map_or(0, |end| end.term),
            temp_dir: restored.temp_dir,
        })
    }

    fn read_snapshot(
        &self,
        path: &str,
        cluster: &NewCluster,
        scratch: &Path,
    ) -> Result<SourceState> {
        let given = self.address.to_string();
        let skips_hash = self.parsed.is_enabled("skip-hash-check");
        let name = if self.stdin_copy.is_some() { "standard input" } else { &given };
        snapshot_file::check_unpacked(path, name)?;
        let unreadable = || format!("{name} is not an intact snapshot");
        let database =
            snapshot_file::open(path).map_err(anyhow::Error::from).with_context(unreadable)?;
        if !skips_hash {
            snapshot_file::check_hash(path)
                .map_err(anyhow::Error::from)
                .with_context(unreadable)?;
        }
        let temp_dir = create_restore_dir(scratch)?;
        let disk = Arc::new(NativeDisk::open(temp_dir.path(), true)?);
        let (mut progress, mut checksum) = (Progress::new(), 0);
        restore::import(&database, disk.clone(), cluster, &mut |_, entry| {
            checksum = crc32c::crc32c_append(checksum, &entry.key);
            checksum = crc32c::crc32c_append(checksum, &entry.value);
            let bytes = entry.key.len() + entry.value.len();
            progress.add("importing the snapshot", bytes, database.size())
        })?;
        let replay = BackupReplay::open(disk)?;
        let (revision, keys) = (replay.store().current_revision(), count_keys(replay.store()));
        // The command printed for the other members includes `--rev`, so this check detects a
        // different snapshot with the same file name.
        ensure!(
            self.target == RestoreTarget::Latest
                || self.target == RestoreTarget::Revision(revision),
            "{name} is a snapshot of revision {revision}, not of {}; use the same source on all \
             members, or a backup for other revisions",
            self.target
        );
        print_line(&format!("Source:     revision {revision} in {name} (keys: {keys})"));
        let mut arguments = vec![format!("--rev={revision}")];
        arguments.extend(skips_hash.then(|| "--skip-hash-check".to_owned()));
        let members = FormerMembers::from_snapshot(&database)?.started_members();
        let fingerprint = checksum.into();
        let mark = RecoveryMark {
            highest_revision: revision,
            source: Some(snapshot_file::recovery_source(&database)?),
            ..RecoveryMark::restore(self.choice)
        };
        let (term, survivor) = (0, None);
        Ok(SourceState { replay, members, arguments, fingerprint, mark, term, survivor, temp_dir })
    }

    /// For a data directory: fails if other members of its cluster still have a quorum or a newer
    /// log. A rehearsal, whose `peer_urls` are all new, takes nothing from them.
    pub(super) fn check_peers(
        &self,
        state: &SourceState,
        peer_urls: &[String],
        check: &CheckPeersFn,
    ) -> Result<()> {
        let Some(Survivor { member, members, .. }) = &state.survivor else { return Ok(()) };
        let (mut own, mut others) = (*member, members.clone());
        if self.is_own_directory() {
            others.retain(|other| other.id != own.identity.member_id);
        } else if members.iter().flat_map(|it| &it.peer_ur_ls).any(|url| peer_urls.contains(url)) {
            // The member whose directory was copied may be running too.
            own = ForcedMember { is_voter: false, ..own };
            own.identity.member_id = 0;
        } else {
            return Ok(());
        }
        match check(&own, &others) {
            Ok(None) => Ok(()),
            Ok(Some(rejection)) => bail!(
                "nothing was changed: {rejection}. To discard the other members' data, stop them \
                 first"
            ),
            Err(error) => match first_running_member(&Vec::from_iter(&others))? {
                Some(running) => Err(error.context(format!(
                    "{} is running, and cannot be asked whether it has newer data",
                    running.name
                ))),
                None => Ok(()),
            },
        }
    }

    /// Fails if the restored cluster would take over the backup of a cluster that is still running,
    /// as in a restore drill that uses production's `--backup-to`. `peer_urls` are the restored
    /// cluster's.
    pub(super) fn check_destination(
        &self,
        state: &SourceState,
        peer_urls: &[String],
        backup_to: Option<&Address>,
    ) -> Result<()> {
        let is_outside = |it: &&Member| !it.peer_ur_ls.iter().any(|url| peer_urls.contains(url));
        let outside = Vec::from_iter(state.members.iter().filter(is_outside));
        let Some(backup_to) = backup_to.filter(|_| !outside.is_empty()) else { return Ok(()) };
        // The source may be a snapshot or a copy, so any backup in `backup_to` may belong to the
        // running cluster.
        let is_empty = || Catalog::read_all(&*backup_to.open(&[])?).map(|all| all.is_empty());
        if let Some(running) = first_running_member(&outside)?
            && !is_empty().unwrap_or(false)
        {
            bail!(
                "{} ({}) of the saved cluster is still running, and {backup_to} may be its backup. \
                 Stop that member, or remove --backup-to for a rehearsal",
                running.name,
                running.peer_ur_ls.join(",")
            );
        }
        print_line(&format!("Backs up to {backup_to}, which no other running cluster may use."));
        Ok(())
    }
}

impl SourceState {
    /// Gives the state its cluster ID and its recovery mark. `seen` is the highest revision that is
    /// known apart from the source.
    pub(super) fn finish(self, restore_id: &str, seen: i64) -> Result<FinalizedState> {
        let revision = self.replay.store().current_revision();
        let highest_revision = self.mark.highest_revision.max(seen);
        let mark = RecoveryMark { highest_revision, ..self.mark };
        check_choice(mark, revision)?;
        // Every release must compute the same ID, because members may be restored by different
        // releases.
        let mut hash = Sha256::default();
        hash.update(&self.fingerprint.to_be_bytes());
        hash.update(restore_id.as_bytes());
        let origin = u64::from_be_bytes(hash.finish()[..8].try_into()?);
        let backend = self.replay.finish(origin, Some(mark), self.term)?;
        Ok(FinalizedState { backend, mark, revision, temp_dir: self.temp_dir })
    }
}

impl RestoreSourceKind {
    fn detect_non_backup(address: &Address) -> Result<Option<RestoreSourceKind>> {
        let Address::Directory(path) = address else { return Ok(None) };
        check_permission(path)?;
        if !path.is_dir() {
            snapshot_file::open_file(&path.to_string_lossy())?;
            return Ok(Some(RestoreSourceKind::Snapshot));
        }
        // A data directory may also be a `--backup-to` destination; the backup then takes
        // precedence.
        match DataDir::find_in(path) {
            Some(dir) if Catalog::read_all(&*address.open(&[])?)?.is_empty() => {
                Ok(Some(RestoreSourceKind::Directory(dir)))
            }
            _ => Ok(None),
        }
    }
}

/// Fails, with advice, if the current user lacks permission to read `path`.
fn check_permission(path: &Path) -> Result<()> {
    if !File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        return Ok(());
    }
    let owner = path.ancestors().find_map(|it| fs::metadata(it).ok()).map_or(0, |it| it.uid());
    let is_root = rustix::process::geteuid().is_root();
    bail!(
        "cannot read {}: permission denied{}; run this command as its owner (user ID {owner}), or \
         restore from a copy",
        path.display(),
        if is_root { " even for root, as on NFS with root_squash" } else { "" }
    )
}

impl FinalizedState {
    pub(super) fn describe_revision(&self) -> String {
        format!("Revision:   {}", describe_choice(self.mark, self.revision))
    }
}

/// Copies standard input to a temporary file. A container may have no other program that could copy
/// a file into its volume.
fn copy_stdin(scratch: &Path) -> Result<NamedTempFile> {
    const HINT: &str = "pass a snapshot on standard input; kubectl exec needs -i, and no -t";
    ensure!(!io::stdin().is_terminal(), HINT);
    let mut copy = NamedTempFile::new_in(scratch)?;
    let bytes =
        io::copy(&mut io::stdin().lock(), &mut copy).context("cannot store the snapshot")?;
    ensure!(bytes > 0, HINT);
    Ok(copy)
}

/// The first of `members` that accepts a connection at a peer URL.
fn first_running_member<'a>(members: &[&'a Member]) -> Result<Option<&'a Member>> {
    let accepts = async |url: &String| {
        let address = Url::parse(url).ok()?.address;
        ResolvedAddress::resolve(&address).await.ok()?.connect(None).await.ok()
    };
    let probes = members.iter().flat_map(|member| {
        let accepts = &accepts;
        member.peer_ur_ls.iter().map(move |url| async move {
            timeout(PROBE_TIMEOUT, accepts(url)).await.ok().flatten().map(|_| *member)
        })
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(join_all(probes));
    runtime.shutdown_background();
    Ok(found.into_iter().flatten().next())
}
