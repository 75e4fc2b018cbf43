//! `to-etcd`: converts the data directory of a stopped member to etcd's format, in place.
//!
//! The member keeps its ID, its cluster's ID, its term, its vote and the positions of its entries.
//! So each member is converted independently, and etcd's Raft continues as after a restart.
//!
//! The command can be interrupted and rerun at any point:
//! 1. It writes etcd's files. Until the database is complete, Coracle's files are the current ones.
//! 2. It quarantines Coracle's files. Meanwhile both programs reject the directory.
//! 3. It replaces the placeholder by the database, after which etcd starts.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::MemberIdentity;
use coracle_core::platform::Disk;
use coracle_core::raft::storage::stopped::recover;
use coracle_core::recovery::stored_marks;
use coracle_core::snapshot::{Export, ExportStep};
use coracle_core::standby::stored_record;
use coracle_ctl::args::ParsedArgs;

use super::data_dir::{DataDir, rename, write_file};
use super::etcd_raft::{EtcdRaftEncoder, FIRST_WAL_FILE_NAME, UNFINISHED_CHANGE_ERROR};
use super::{Failure, maintain, takeover};

const NO_DATA_ERROR: &str = "the member has no data yet; remove the directory, and start etcd";
const PENDING_RECOVERY_ERROR: &str = "the member was recovered, and its revision has not been \
    raised yet; start the cluster until the member serves clients";
const STANDBY_ERROR: &str = "the member belongs to a standby, and etcd would accept writes beside \
    its primary; first run `coracle ctl standby switchover` or `failover`";

pub(super) fn to_etcd(parsed: &ParsedArgs) -> Result<String, Failure> {
    let root = parsed.text("data-dir");
    let wal_dir = Some(parsed.text("wal-dir")).filter(|path| !path.is_empty());
    let dir = DataDir::new(Path::new(root), wal_dir.map(Path::new));
    let disk = maintain::lock(&dir, parsed)?;
    let is_dry_run = parsed.is_enabled("dry-run");
    let outcome = match convert(&dir, &disk, is_dry_run) {
        Ok(true) if is_dry_run => "can become",
        Ok(true) => "is now",
        Ok(false) => "already is",
        Err(Failure { message, .. }) => {
            return Err(Failure::error(format!("cannot convert {root}: {message}")));
        }
    };
    Ok(format!("{root} {outcome} a data directory of etcd\n"))
}

/// Converts `dir`. Returns false if it already is an etcd data directory.
fn convert(dir: &DataDir, disk: &Arc<dyn Disk>, is_dry_run: bool) -> Result<bool, Failure> {
    if !dir.converted_database().exists() {
        let is_own = dir.has_coracle_database()?;
        if dir.has_etcd_database() && !(is_own && takeover::keep_coracle_data(dir, disk.clone())?) {
            return Ok(false);
        }
        if !is_own {
            return Err(Failure::error(format!("{} has no database", dir.snap.display())));
        }
        if !coracle_core::wal::exists_on(&**disk)? {
            return Err(missing_wal_error(dir));
        }
        let files = EtcdFiles::prepare(disk)?;
        if is_dry_run {
            return Ok(true);
        }
        files.write(dir)?;
    }
    if !dir.wal.join(FIRST_WAL_FILE_NAME).exists() {
        return Err(missing_wal_error(dir));
    }
    if is_dry_run {
        return Ok(true);
    }
    dir.quarantine_coracle_files()?;
    if dir.log_placeholder().exists() {
        fs::remove_file(dir.log_placeholder())?;
    }
    rename(&dir.converted_database(), &dir.database())?;
    Ok(true)
}

fn missing_wal_error(dir: &DataDir) -> Failure {
    Failure::error(format!(
        "there is no log in {}. Specify the member's --wal-dir; if the member was just restored, \
         start it once",
        dir.wal.display()
    ))
}

/// The content of etcd's files.
struct EtcdFiles {
    log: Vec<u8>,
    snapshot_name: String,
    snapshot: Vec<u8>,
    database: Export,
}

impl EtcdFiles {
    /// Encodes the member on `disk` in etcd's format. Fails if etcd could not run that member.
    fn prepare(disk: &Arc<dyn Disk>) -> Result<EtcdFiles, Failure> {
        let backend = Backend::open(disk.clone(), BackendOptions::default())?;
        let identity =
            MemberIdentity::load(&backend)?.ok_or_else(|| Failure::error(NO_DATA_ERROR))?;
        let state = recover(disk.clone(), backend, identity)?;
        if state.removed.contains(&identity.member_id) {
            return Err(Failure::error("the member was removed from its cluster"));
        }
        if !stored_marks(&state.view)?.is_empty() {
            return Err(Failure::error(PENDING_RECOVERY_ERROR));
        }
        if stored_record(&state.view)?.role().is_standby() {
            return Err(Failure::error(STANDBY_ERROR));
        }
        let members = || state.members.iter();
        let voters = members().filter(|member| !member.is_learner).map(|member| member.id);
        let is_listed = members().any(|member| member.id == identity.member_id);
        if BTreeSet::from_iter(voters) != state.voters || !is_listed {
            return Err(Failure::error(UNFINISHED_CHANGE_ERROR));
        }
        let raft = EtcdRaftEncoder { identity, state: &state };
        let (log, (snapshot_name, snapshot)) = (raft.encode_wal()?, raft.encode_snapshot());
        Ok(EtcdFiles { log, snapshot_name, snapshot, database: Export::new(state.view)? })
    }

    fn write(self, dir: &DataDir) -> io::Result<()> {
        dir.lock_out_etcd()?;
        write_file(&dir.wal.join(FIRST_WAL_FILE_NAME), |file| file.write_all(&self.log))?;
        write_file(&dir.snap.join(self.snapshot_name), |file| file.write_all(&self.snapshot))?;
        write_file(&dir.converted_database(), |file| write_database(self.database, file))
    }
}

fn write_database(mut export: Export, file: &mut File) -> io::Result<()> {
    loop {
        match export.step().map_err(io::Error::other)? {
            ExportStep::Measuring => {}
            ExportStep::Bytes { bytes, .. } => file.write_all(&bytes)?,
            // Only a saved snapshot ends with a checksum.
            ExportStep::Checksum(_) => return Ok(()),
        }
    }
}
