//! `replace-data`: tells a member to replace its data with the cluster's.
//!
//! This only creates the file [`REPLACE_FILE`]. The member does the rest, as a repair: it
//! quarantines its files only when it has fetched a state that a majority has committed.

use std::io;
use std::path::Path;

use coracle_core::node::{DIVERGENCE_LOG_FILES, DivergenceLog, MEMBER_FILE, REPLACE_FILE};
use coracle_ctl::args::ParsedArgs;

use super::data_dir::write_file;
use super::overlay::OverlayDisk;
use super::{DataDir, Failure};

pub(super) fn replace_data(parsed: &ParsedArgs) -> Result<String, Failure> {
    let dir = DataDir::new(Path::new(parsed.text("data-dir")), None);
    let root = dir.root.display();
    let has_data = dir.has_coracle_database()? || dir.snap.join(MEMBER_FILE).is_file();
    if !has_data || dir.has_etcd_database() {
        return Err(Failure::error(format!(
            "{root} has no Coracle data. A member with an empty directory fetches the cluster's \
             data when it starts with --initial-cluster-state=existing"
        )));
    }
    let mut disk = OverlayDisk::new(&dir.snap, &dir.wal);
    let is_running = match disk.lock(&dir.snap) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => true,
        locked => locked.map(|()| false)?,
    };
    for name in DIVERGENCE_LOG_FILES.into_iter().filter(|name| dir.snap.join(name).is_file()) {
        disk.add(name, &dir.snap.join(name))?;
    }
    let divergence_log = DivergenceLog::load_all(&disk).next().unwrap_or_default();
    if !divergence_log.differences.is_empty() && !divergence_log.is_disputed() {
        return Err(Failure::error(format!(
            "the member in {root} belongs to the majority, which may need it. Specify the \
             directory of the member that rejects clients; `coracle ctl diagnose` names it"
        )));
    }
    // A running member checks for the file only while its divergence is disputed. Otherwise it
    // would act at its next start, perhaps months later.
    if is_running && !divergence_log.is_disputed() {
        return Err(Failure::error(format!(
            "the member in {root} is running and has not detected any divergence. To replace its \
             data anyway, stop it first"
        )));
    }
    let request = dir.snap.join(REPLACE_FILE);
    write_file(&request, |_| Ok(()))?;
    Ok(format!(
        "{} the member fetches the cluster's data, which needs a majority of the other members.\n\
         It keeps its current files as damaged-* in {} and in the WAL directory.\n\
         To cancel before then, delete {}.\n",
        if is_running { "Now" } else { "At its next start," },
        dir.snap.display(),
        request.display()
    ))
}
