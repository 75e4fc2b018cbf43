//! Receives a snapshot in parts, because the platform limits a request to 100 MB.
//!
//! | `POST` | effect |
//! |---|---|
//! | `/restore/begin?size=BYTES[&bump-revision=N][&replace=true]` | returns `{"upload": ID}` |
//! | `/restore/part?upload=ID&offset=BYTES` | stores the body; a part may be sent again |
//! | `/restore/finish?upload=ID` | restores the snapshot |
//!
//! One member receives all parts (`js/routing.js`). An upload survives that member's restart. It is
//! deleted when it expires, when it is finished, or when another upload or restore starts. Its ID
//! becomes the ID of the restore, so a retried `finish` can recognise the restored state.

use std::io;
use std::time::Duration;

use coracle_core::cluster::cluster_id;
use coracle_core::error::{Code, Error};
use coracle_core::platform::Disk;
use coracle_gateway::responses::Query;
use prost::Message;

use super::{
    RestoreGuard, RestoreOptions, SNAPSHOT_FILE, StagingDisk, check_length, next_chunk,
    restore_error, restored_cluster, restored_node_config,
};
use crate::body::Body;
use crate::context::Context;
use crate::disk::staging::UPLOAD_RECORD;
use crate::node::EdgeNode;
use crate::platform::random;

/// Storage costs money, so an upload is deleted this long after the start of its last part.
const TTL: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Upload {
    #[prost(fixed64, tag = "1")]
    pub(super) id: u64,
    /// The length of the whole snapshot.
    #[prost(uint64, tag = "2")]
    pub(super) size: u64,
    #[prost(uint64, optional, tag = "3")]
    bump: Option<u64>,
    /// When the upload expires, in Unix milliseconds.
    #[prost(uint64, tag = "4")]
    pub(super) expires_at: u64,
    #[prost(bool, tag = "5")]
    may_replace: bool,
}

impl Upload {
    pub(super) fn load(staging: &StagingDisk) -> Option<Upload> {
        let file = staging.open(UPLOAD_RECORD, false).ok()?;
        let mut bytes = vec![0; file.len().ok()? as usize];
        file.read_exact_at(0, &mut bytes).ok()?;
        Upload::decode(&bytes[..]).ok()
    }

    fn find(staging: &StagingDisk, id: u64) -> Result<Upload, Error> {
        let text = "this upload has expired, was replaced by another one, or was interrupted \
                    while it was finishing: upload the snapshot again";
        let upload = Upload::load(staging).filter(|upload| upload.id == id);
        upload.ok_or_else(|| Error::Other(Code::NotFound, text.to_owned()))
    }

    /// Stores the upload with a renewed TTL.
    fn renew(self, context: &Context, staging: &StagingDisk) -> io::Result<()> {
        let expires_at = context.unix_millis(context.now() + TTL);
        let file = staging.open(UPLOAD_RECORD, true)?;
        file.set_len(0)?;
        file.write_at(0, &Upload { expires_at, ..self }.encode_to_vec())
    }
}

fn numeric_parameter(query: &Query<'_>, name: &str) -> Result<u64, Error> {
    let number = query.all(name).next().and_then(|text| text.parse().ok());
    number.ok_or_else(|| restore_error(format!("the parameter {name} must be a number")))
}

/// Starts an upload.
pub(super) async fn begin(context: &Context, query: &Query<'_>) -> Result<Upload, Error> {
    let (size, options) = (numeric_parameter(query, "size")?, RestoreOptions::parse(query)?);
    check_length(size)?;
    options.check_replacement(context).await?;
    let RestoreOptions { bump, may_replace } = options;
    let upload = Upload { id: random(), size, bump, expires_at: 0, may_replace };
    // Take the guard first, because the staged files may belong to a restore that must not be
    // interrupted.
    let _guard = RestoreGuard::acquire(context, upload.id)?;
    let staging = StagingDisk(context.disk.clone());
    staging.clear().and_then(|()| upload.renew(context, &staging)).map_err(restore_error)?;
    Ok(upload)
}

/// Stores a part. It may overlap earlier ones; the snapshot's hash detects wrong bytes.
pub(super) async fn add_part(
    context: &Context,
    query: &Query<'_>,
    mut body: Body,
) -> Result<(), Error> {
    let (id, mut offset) =
        (numeric_parameter(query, "upload")?, numeric_parameter(query, "offset")?);
    let staging = StagingDisk(context.disk.clone());
    // Stop deferring writes, or a member that has just woken would acknowledge a part that is only
    // in memory.
    context.disk.stop_deferring();
    Upload::find(&staging, id)?.renew(context, &staging).map_err(restore_error)?;
    while let Some(data) = next_chunk(&mut body).await? {
        // The upload may have expired, finished or been replaced during the wait.
        let Upload { size, .. } = Upload::find(&staging, id)?;
        let file = staging.open(SNAPSHOT_FILE, true).map_err(restore_error)?;
        let received = file.len().map_err(restore_error)?;
        if offset > received {
            return Err(restore_error(format!("a part is missing: continue at offset {received}")));
        }
        if offset + data.len() as u64 > size {
            return Err(restore_error(format!(
                "this part ends beyond the upload's size of {size}"
            )));
        }
        file.write_at(offset, &data).map_err(restore_error)?;
        offset += data.len() as u64;
    }
    Ok(())
}

/// The result of a successful `finish`.
pub(super) enum FinishOutcome {
    /// This call restored the snapshot, and the member must be restarted.
    Restored,
    /// An earlier call restored the snapshot, and this member already runs on the restored state.
    AlreadyRestored,
}

/// Restores a complete upload.
pub(super) async fn finish(
    context: &Context,
    node: &EdgeNode,
    query: &Query<'_>,
) -> Result<FinishOutcome, Error> {
    let id = numeric_parameter(query, "upload")?;
    if cluster_id(restored_cluster(&restored_node_config(context, id))?.members())
        == node.cluster_id()
    {
        return Ok(FinishOutcome::AlreadyRestored);
    }
    if context.active_restore().as_ref().is_some_and(|active| active.restore_id == id) {
        let text = "this upload is still being restored: try again";
        return Err(Error::Other(Code::Unavailable, text.to_owned()));
    }
    let staging = StagingDisk(context.disk.clone());
    let Upload { size, bump, may_replace, .. } = Upload::find(&staging, id)?;
    let received =
        staging.open(SNAPSHOT_FILE, true).and_then(|file| file.len()).map_err(restore_error)?;
    if received < size {
        return Err(restore_error(format!("a part is missing: continue at offset {received}")));
    }
    let guard = RestoreGuard::acquire(context, id)?;
    // Delete the upload record, so that the restore cannot be retried: a second attempt could give
    // members different revisions under the same cluster ID.
    staging.remove(UPLOAD_RECORD).map_err(restore_error)?;
    guard.restore(RestoreOptions { bump, may_replace }).await?;
    Ok(FinishOutcome::Restored)
}
