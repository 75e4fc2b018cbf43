//! Receives a snapshot in parts, because the platform limits a request to 100 MB.
//!
//! | `POST` | effect |
//! |---|---|
//! | `/restore/begin?size=BYTES[&bump-revision=N]` | responds with `{"upload": ID}` |
//! | `/restore/part?upload=ID&offset=BYTES` | stores the body; a part may be sent again |
//! | `/restore/finish?upload=ID` | restores the snapshot |
//!
//! One member receives all parts (`js/routing.js`). An upload survives that member's restart, and
//! ends when it expires, when it is finished, or when another upload or restoration starts. Its ID
//! becomes the number of the restoration, so a repeated `finish` can recognise the restored state.

use std::io;
use std::time::Duration;

use coracle_core::cluster::cluster_id;
use coracle_core::error::{Code, Error};
use coracle_core::platform::Disk;
use coracle_gateway::pages::Query;
use prost::Message;

use super::{
    Lead, SNAPSHOT, Staging, check_length, cluster, config, least_bump, next_piece, refused,
};
use crate::body::Body;
use crate::member::{Context, EdgeNode};
use crate::platform::random;

/// The staged file that contains the [`Upload`].
pub(super) const RECORD: &str = "upload";
/// Storage costs money, so an upload is deleted this long after the start of its last part.
const TTL: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Upload {
    #[prost(fixed64, tag = "1")]
    id: u64,
    /// The length of the whole snapshot.
    #[prost(uint64, tag = "2")]
    size: u64,
    #[prost(uint64, tag = "3")]
    least_bump: u64,
    /// In Unix milliseconds.
    #[prost(uint64, tag = "4")]
    pub(super) expires_at: u64,
}

impl Upload {
    pub(super) fn stored(staging: &Staging) -> Option<Upload> {
        let file = staging.open(RECORD, false).ok()?;
        let mut bytes = vec![0; file.len().ok()? as usize];
        file.read_exact_at(0, &mut bytes).ok()?;
        Upload::decode(&bytes[..]).ok()
    }

    fn find(staging: &Staging, id: u64) -> Result<Upload, Error> {
        let text = "this upload has expired, was replaced by another one, or was interrupted \
                    while it was finishing: upload the snapshot again";
        let upload = Upload::stored(staging).filter(|upload| upload.id == id);
        upload.ok_or_else(|| Error::Other(Code::NotFound, text.to_owned()))
    }

    /// Stores the upload with a new time to live.
    fn renew(self, context: &Context, staging: &Staging) -> io::Result<()> {
        let expires_at = context.unix_millis(context.now() + TTL);
        let file = staging.open(RECORD, true)?;
        file.set_len(0)?;
        file.write_at(0, &Upload { expires_at, ..self }.encode_to_vec())
    }
}

fn parameter(query: &Query<'_>, name: &str) -> Result<u64, Error> {
    let number = query.all(name).next().and_then(|text| text.parse().ok());
    number.ok_or_else(|| refused(format!("the parameter {name} must be a number")))
}

/// Starts an upload, and returns its ID.
pub(super) fn begin(context: &Context, query: &Query<'_>) -> Result<u64, Error> {
    let (size, least_bump) = (parameter(query, "size")?, least_bump(query)?);
    check_length(size)?;
    let upload = Upload { id: random(), size, least_bump, expires_at: 0 };
    // The staged files may belong to a restoration that must not be interrupted.
    let _lead = Lead::take(context, upload.id)?;
    let staging = Staging(context.disk.clone());
    staging.clear().and_then(|()| upload.renew(context, &staging)).map_err(refused)?;
    Ok(upload.id)
}

/// Stores a part. It may overlap earlier ones; the snapshot's hash detects wrong bytes.
pub(super) async fn add_part(
    context: &Context,
    query: &Query<'_>,
    mut body: Body,
) -> Result<(), Error> {
    let (id, mut offset) = (parameter(query, "upload")?, parameter(query, "offset")?);
    let staging = Staging(context.disk.clone());
    // A member that has just woken would otherwise acknowledge a part that is only in memory.
    context.disk.stop_deferring();
    Upload::find(&staging, id)?.renew(context, &staging).map_err(refused)?;
    while let Some(data) = next_piece(&mut body).await? {
        // The upload may have ended during the wait.
        let Upload { size, .. } = Upload::find(&staging, id)?;
        let file = staging.open(SNAPSHOT, true).map_err(refused)?;
        let received = file.len().map_err(refused)?;
        if offset > received {
            return Err(refused(format!("a part is missing: continue at offset {received}")));
        }
        if offset + data.len() as u64 > size {
            return Err(refused(format!("this part ends beyond the upload's size of {size}")));
        }
        file.write_at(offset, &data).map_err(refused)?;
        offset += data.len() as u64;
    }
    Ok(())
}

/// The result of a successful `finish`.
pub(super) enum Finished {
    /// The member must be restarted.
    Now,
    /// This member already runs on the restored state.
    Earlier,
}

/// Restores a complete upload.
pub(super) async fn finish(
    context: &Context,
    node: &EdgeNode,
    query: &Query<'_>,
) -> Result<Finished, Error> {
    let id = parameter(query, "upload")?;
    if cluster_id(cluster(&config(context, id))?.members()) == node.cluster_id() {
        return Ok(Finished::Earlier);
    }
    if context.restoration().as_ref().is_some_and(|present| present.number == id) {
        let text = "this upload is still being restored: try again";
        return Err(Error::Other(Code::Unavailable, text.to_owned()));
    }
    let staging = Staging(context.disk.clone());
    let Upload { size, least_bump, .. } = Upload::find(&staging, id)?;
    let received = staging.open(SNAPSHOT, true).and_then(|file| file.len()).map_err(refused)?;
    if received < size {
        return Err(refused(format!("a part is missing: continue at offset {received}")));
    }
    let lead = Lead::take(context, id)?;
    // A second attempt could give members different revisions under the same cluster ID.
    staging.remove(RECORD).map_err(refused)?;
    lead.restore(least_bump).await?;
    Ok(Finished::Now)
}
