//! `forget-cluster`: tells an empty member that its former cluster's data is lost, by deleting its
//! record of that cluster. A waiting member detects the deletion.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use coracle_ctl::args::ParsedArgs;

use super::Failure;
use super::data_dir::sync_parent;

/// The file in the directory `member` that lists the members of the former cluster.
pub const FORMER_CLUSTER_FILE: &str = "former-cluster";

pub(super) fn forget_cluster(parsed: &ParsedArgs) -> Result<String, Failure> {
    let root = parsed.text("data-dir");
    let path = Path::new(root).join("member").join(FORMER_CLUSTER_FILE);
    match fs::remove_file(&path).and_then(|()| sync_parent(&path)) {
        Ok(()) => Ok("The member no longer waits for its former cluster, unless a member of that \
                      cluster is still running.\n"
            .to_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(Failure::error(format!(
            "{root} has no record of a former cluster; specify the waiting member's --data-dir"
        ))),
        Err(error) => Err(Failure::error(format!("cannot remove {}: {error}", path.display()))),
    }
}
