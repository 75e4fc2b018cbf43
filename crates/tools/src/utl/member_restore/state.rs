//! Reads one point in time of the source into a temporary data directory.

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
use coracle_core::snapshot::{NewCluster, Replay, Sha256};
use coracle_ctl::args::Parsed;
use coracle_native::disk::NativeDisk;
use coracle_net::dial::Resolved;
use coracle_net::urls::Url;
use futures_util::future::join_all;
use tempfile::{NamedTempFile, TempDir};
use tokio::time::timeout;

use super::revisions::Evidence;
use super::{directory, say};
use crate::utl::backup::{Backup, FormerMembers, Progress, Restorer, Target, catch_signals};
use crate::utl::data_dir::restore_folder;
use crate::utl::source::count_keys;
use crate::utl::{DataDir, restore, snapshot_file};

const PROBE_LIMIT: Duration = Duration::from_secs(2);

/// The command's argument, with the flags that select a point in time.
pub(super) struct Source<'a> {
    parsed: &'a Parsed,
    address: Address,
    target: Target,
    kind: Kind,
    /// The copy of standard input, if that is the source.
    input: Option<NamedTempFile>,
}

enum Kind {
    Snapshot,
    Directory(DataDir),
    Backup(Backup),
}

/// A state that has no cluster ID yet.
pub(super) struct State {
    replay: Replay,
    /// The members of the cluster that it was saved from.
    pub(super) members: Vec<Member>,
    /// The arguments that select this state again, at any later time.
    pub(super) arguments: Vec<String>,
    /// Differs between points in time.
    fingerprint: u64,
    /// The highest revision and term of which the source knows.
    highest_revision: i64,
    term: u64,
    /// The last field, so that the files are closed before it is removed.
    folder: TempDir,
}

pub(super) struct Finished {
    pub(super) backend: Arc<Backend>,
    /// `None` with `--keep-revisions`.
    pub(super) new_revision: Option<i64>,
    pub(super) folder: TempDir,
}

impl<'a> Source<'a> {
    /// `own_identity` is the member's `--backup-identity`. Standard input is copied to `scratch`.
    pub(super) fn open(
        parsed: &'a Parsed,
        own_identity: &str,
        scratch: &Path,
    ) -> Result<Source<'a>> {
        Target::check_quotes(parsed)?;
        let [argument] = &parsed.arguments[..] else {
            bail!(
                "specify one source: a snapshot file or -, a backup or data directory, or \
                 s3://BUCKET/PREFIX"
            );
        };
        ensure!(
            !(parsed.is_on("keep-revisions") && parsed.is_set("new-revision")),
            "specify only one of --keep-revisions and --new-revision"
        );
        let input = (argument == b"-").then(|| copy_input(scratch)).transpose()?;
        let address = match &input {
            Some(copy) => Address::Folder(copy.path().to_owned()),
            None => Address::parse(&String::from_utf8_lossy(argument))?,
        };
        let target = Target::of(parsed)?;
        let kind = match Kind::unless_backup(&address)? {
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
                let history = parsed.text("history");
                let mut backup = Backup::open(&address.to_string(), history, identity)?;
                if history.is_empty() {
                    backup.keep_last_cluster();
                }
                Kind::Backup(backup)
            }
        };
        Ok(Source { parsed, address, target, kind, input })
    }

    /// What the other members need a copy of.
    pub(super) fn copied(&self) -> Option<&'static str> {
        match self.kind {
            Kind::Snapshot => Some("file"),
            Kind::Directory(_) => Some("directory"),
            Kind::Backup(_) => None,
        }
    }

    pub(super) fn has_database_in(&self, snap: &Path) -> bool {
        let Kind::Directory(dir) = &self.kind else { return false };
        snap.canonicalize().is_ok_and(|snap| dir.snap.canonicalize().is_ok_and(|it| it == snap))
    }

    pub(super) fn is_within(&self, directory: &Path) -> bool {
        let Address::Folder(path) = &self.address else { return false };
        let starts_with = |root| path.canonicalize().is_ok_and(|path| path.starts_with(root));
        directory.canonicalize().is_ok_and(starts_with)
    }

    /// Restores into a new directory within `scratch`, and prints what it has read.
    pub(super) fn read(&self, cluster: &NewCluster, scratch: &Path) -> Result<State> {
        catch_signals();
        let mut state = match &self.kind {
            Kind::Snapshot => self.read_snapshot(&self.address.to_string(), cluster, scratch)?,
            Kind::Directory(dir) => {
                let folder = restore_folder(scratch)?;
                let file = folder.path().join("snapshot.db");
                directory::export(dir, &file)?;
                self.read_snapshot(&file.to_string_lossy(), cluster, scratch)?
            }
            Kind::Backup(backup) => self.read_backup(backup, cluster, scratch)?,
        };
        let source = match &self.address {
            _ if self.input.is_some() => "-".to_owned(),
            Address::Folder(given) => path::absolute(given)?.display().to_string(),
            bucket => bucket.to_string(),
        };
        state.arguments.insert(0, source);
        Ok(state)
    }

    fn read_backup(&self, backup: &Backup, cluster: &NewCluster, scratch: &Path) -> Result<State> {
        let catalog = backup.choose(self.target).or_else(|error| {
            // Only their owner can read the generations, whatever the mode of their parent.
            if let Address::Folder(parent) = &self.address {
                let mut unreadable = backup.unreadable();
                unreadable.try_for_each(|it| check_permission(&parent.join(it.to_string())))?;
            }
            Err(error)
        })?;
        let restored = Restorer::new(backup, catalog, cluster, scratch).restore(self.target)?;
        let (history, position) = (catalog.history, restored.position);
        let keys = count_keys(restored.replay.store());
        say(&format!("Source:     {position} of generation {history} (keys: {keys})"));
        let mut arguments =
            vec![format!("--history={history}"), format!("--index={}", position.index)];
        if self.parsed.is_set("identity") {
            let identity = path::absolute(self.parsed.text("identity"))?;
            arguments.push(format!("--identity={}", identity.display()));
        }
        Ok(State {
            members: restored.members.started(),
            replay: restored.replay,
            arguments,
            fingerprint: position.command,
            highest_revision: backup.highest_revision(),
            term: catalog.end.as_ref().map_or(0, |end| end.term),
            folder: restored.folder,
        })
    }

    fn read_snapshot(&self, path: &str, cluster: &NewCluster, scratch: &Path) -> Result<State> {
        let given = self.address.to_string();
        let skips_hash = self.parsed.is_on("skip-hash-check");
        let name = if self.input.is_some() { "standard input" } else { &given };
        snapshot_file::check_unpacked(path, name)?;
        let unreadable = || format!("{name} is not an intact snapshot");
        let database =
            snapshot_file::open(path).map_err(anyhow::Error::from).with_context(unreadable)?;
        if !skips_hash {
            snapshot_file::check_hash(path)
                .map_err(anyhow::Error::from)
                .with_context(unreadable)?;
        }
        let folder = restore_folder(scratch)?;
        let disk = Arc::new(NativeDisk::open(folder.path(), true)?);
        let (mut progress, mut checksum) = (Progress::new(), 0);
        restore::import(&database, disk.clone(), cluster, &mut |_, entry| {
            checksum = crc32c::crc32c_append(checksum, &entry.key);
            checksum = crc32c::crc32c_append(checksum, &entry.value);
            let bytes = entry.key.len() + entry.value.len();
            progress.add("importing the snapshot", bytes, database.size())
        })?;
        let replay = Replay::open(disk)?;
        let (revision, keys) = (replay.store().current_revision(), count_keys(replay.store()));
        // With `--rev`, the other members notice a different file of the same name.
        ensure!(
            self.target == Target::End || self.target == Target::Revision(revision),
            "{name} is a snapshot of revision {revision}, not of {}; use the same source on all \
             members, or a backup for other revisions",
            self.target
        );
        say(&format!("Source:     revision {revision} in {name} (keys: {keys})"));
        let mut arguments = vec![format!("--rev={revision}")];
        arguments.extend(skips_hash.then(|| "--skip-hash-check".to_owned()));
        let members = FormerMembers::of(&database)?.started();
        let fingerprint = checksum.into();
        Ok(State {
            replay,
            members,
            arguments,
            fingerprint,
            highest_revision: revision,
            term: 0,
            folder,
        })
    }

    /// Fails if the restored cluster would take over the backup of a cluster that still runs, as a
    /// rehearsal with production's `--backup-to` would. `peer_urls` are the restored cluster's.
    pub(super) fn check_destination(
        &self,
        state: &State,
        peer_urls: &[String],
        backup_to: Option<&Address>,
    ) -> Result<()> {
        let is_outside = |it: &&Member| !it.peer_ur_ls.iter().any(|url| peer_urls.contains(url));
        let outside = Vec::from_iter(state.members.iter().filter(is_outside));
        let Some(backup_to) = backup_to.filter(|_| !outside.is_empty()) else { return Ok(()) };
        // The source may be a snapshot or a copy, so any backup there may be the running cluster's.
        let is_empty = || Catalog::every(&*backup_to.open(&[])?).map(|all| all.is_empty());
        if let Some(running) = first_running(&outside)?
            && !is_empty().unwrap_or(false)
        {
            bail!(
                "{} ({}) of the saved cluster is still running, and {backup_to} may be its backup. \
                 Stop that member, or remove --backup-to for a rehearsal",
                running.name,
                running.peer_ur_ls.join(",")
            );
        }
        say(&format!("Backs up to {backup_to}, which no other running cluster may use."));
        Ok(())
    }

    /// Gives `state` its cluster ID and revision.
    pub(super) fn finish(
        &self,
        state: State,
        restore_id: &str,
        seen: &Evidence,
    ) -> Result<Finished> {
        let restored = state.replay.store().current_revision();
        let given = Some(self.parsed.int64("new-revision")).filter(|given| *given != 0);
        ensure!(
            given.is_none_or(|given| (restored + 1..i64::MAX / 2).contains(&given)),
            "--new-revision must be above {restored} and below 2^62"
        );
        // Every release must compute the same, because members may be restored by different ones.
        let mut hash = Sha256::default();
        hash.update(&state.fingerprint.to_be_bytes());
        hash.update(restore_id.as_bytes());
        let origin = u64::from_be_bytes(hash.finish()[..8].try_into()?);
        let cluster_id = |revision| state.replay.cluster_id(origin, Some(revision));
        let new_revision = (!self.parsed.is_on("keep-revisions"))
            .then(|| seen.choose(given, state.highest_revision, cluster_id));
        let backend = state.replay.finish(origin, new_revision, state.term)?;
        Ok(Finished { backend, new_revision, folder: state.folder })
    }
}

impl Kind {
    fn unless_backup(address: &Address) -> Result<Option<Kind>> {
        let Address::Folder(path) = address else { return Ok(None) };
        check_permission(path)?;
        if !path.is_dir() {
            snapshot_file::open_file(&path.to_string_lossy())?;
            return Ok(Some(Kind::Snapshot));
        }
        // `--backup-to` may be the data directory.
        match DataDir::kept_in(path) {
            Some(dir) if Catalog::every(&*address.open(&[])?)?.is_empty() => {
                Ok(Some(Kind::Directory(dir)))
            }
            _ => Ok(None),
        }
    }
}

/// Fails with the remedy if this user may not read `path`.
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

impl Finished {
    pub(super) fn describe_revision(&self) -> String {
        match self.new_revision {
            Some(revision) => {
                format!("Revision:   bumped to {revision}; earlier ones are compacted")
            }
            None => "Revision:   unchanged".to_owned(),
        }
    }
}

/// A container may have no other program that could copy a file into its volume.
fn copy_input(scratch: &Path) -> Result<NamedTempFile> {
    const HINT: &str = "pass a snapshot on standard input; kubectl exec needs -i, and no -t";
    ensure!(!io::stdin().is_terminal(), HINT);
    let mut copy = NamedTempFile::new_in(scratch)?;
    let bytes =
        io::copy(&mut io::stdin().lock(), &mut copy).context("cannot store the snapshot")?;
    ensure!(bytes > 0, HINT);
    Ok(copy)
}

/// The first of `members` that accepts a connection at a peer URL.
fn first_running<'a>(members: &[&'a Member]) -> Result<Option<&'a Member>> {
    let accepts = async |url: &String| {
        let address = Url::parse(url).ok()?.address;
        Resolved::of(&address).await.ok()?.connect(None).await.ok()
    };
    let probes = members.iter().flat_map(|member| {
        let accepts = &accepts;
        member.peer_ur_ls.iter().map(move |url| async move {
            timeout(PROBE_LIMIT, accepts(url)).await.ok().flatten().map(|_| *member)
        })
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(join_all(probes));
    runtime.shutdown_background();
    Ok(found.into_iter().flatten().next())
}
