//! The `snapshot save` command.
//!
//! The stream contains the database file, followed by its SHA-256 (32 bytes). This command checks
//! only the length; `snapshot restore` verifies the hash.

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{RangeRequest, SnapshotRequest, SnapshotResponse};
use futures_util::StreamExt;
use futures_util::future::{Either, select};

use super::get::{CONSISTENCY_FLAG, is_serializable};
use super::{Command, Context, ExitStatus, Failure, deadline_exceeded, format_rpc_error};
use crate::args::Flag;
use crate::client::{Client, ReplyStream};
use crate::environment::FileWriter;

pub(super) const COMMAND: Command = Command::new("snapshot", "Manages etcd node snapshots")
    .usage("<subcommand>")
    .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    SAVE,
    #[cfg(feature = "native")]
    super::upload::COMMAND,
];

const SAVE: Command = Command::new("save", "Stores an etcd node backend snapshot to a given file")
    .usage("<filename>")
    .long(
        "Fails unless the member has a quorum, so that the snapshot has every acknowledged write.\n\
         --consistency=s saves the member's data even if it may be stale (not in etcd).\n\
         With - as <filename>, writes the snapshot to standard output and its messages to\n\
         standard error. If the exit code is not 0, the output is incomplete.",
    )
    .flags(&SAVE_FLAGS)
    .run(|context| Box::pin(save(context)));

static SAVE_FLAGS: [Flag; 1] = [CONSISTENCY_FLAG];

/// Backend page sizes are multiples of this many bytes, and so is a backend's length.
const PAGE_BYTES: u64 = 512;
const HASH_BYTES: u64 = 32;
/// The gRPC status code for an invalid token.
const UNAUTHENTICATED: u32 = 16;
/// The paths that mean standard output. Renaming a finished file to `/dev/stdout` would replace
/// that symlink.
const STANDARD_OUTPUT: [&str; 2] = ["-", "/dev/stdout"];

async fn save(context: &Context<'_>) -> Result<(), Failure> {
    let path = context.only_argument("snapshot save expects one argument <filename>")?;
    let may_be_stale = is_serializable(&context.parsed)?;
    let is_streamed = STANDARD_OUTPUT.contains(&path.as_str());
    let output = is_streamed.then(|| context.environment.output_file());
    let output = output.transpose().map_err(Failure::arguments)?;
    let connection = context.connection().await?;
    if connection.endpoints.len() > 1 {
        let list = connection.endpoints.join(" ");
        return Err(interrupted_error(format!(
            "snapshot must be requested to one selected node, not multiple [{list}]"
        )));
    }
    let client = context.connect(connection).await;
    let client = client.map_err(|error| interrupted_error(format_rpc_error(error)))?;
    if !may_be_stale {
        catch_up(context, &*client).await?;
    }
    let file = match output {
        Some(output) => output,
        None => {
            let file = context.environment.create_file(&path).await;
            file.map_err(|error| {
                interrupted_error(format!("could not open {path}.part ({error})"))
            })?
        }
    };
    let replies = client.snapshot(SnapshotRequest {});
    let version = if context.parsed.is_set("command-timeout") {
        let timeout = context.environment.sleep(context.parsed.duration("command-timeout"));
        match select(Box::pin(download(replies, file)), timeout).await {
            Either::Left((result, _)) => result?,
            Either::Right(_) => return Err(interrupted_error(deadline_exceeded().message)),
        }
    } else {
        download(replies, file).await?
    };
    // A message on standard output would end up inside the snapshot.
    let report = if is_streamed { Context::eprint } else { Context::print };
    let destination = if is_streamed { "to standard output" } else { &format!("at {path}") };
    report(context, &format!("Snapshot saved {destination}"));
    if !version.is_empty() {
        report(context, &format!("Server version {version}"));
    }
    Ok(())
}

/// Returns once the member has applied every acknowledged write. The `Snapshot` RPC does not wait
/// for that, because it must also work on the last survivor of a cluster.
async fn catch_up(context: &Context<'_>, client: &dyn Client) -> Result<(), Failure> {
    let read = RangeRequest { key: "health".into(), count_only: true, ..RangeRequest::default() };
    match context.with_command_timeout(client.range(read)).await {
        Ok(_) => Ok(()),
        // A member checks permissions only after it has caught up.
        Err(error) if error.is(Error::PermissionDenied) => Ok(()),
        Err(error) if error.is(Error::UserEmpty) || error.code == UNAUTHENTICATED => {
            Err(interrupted_error(format_rpc_error(error)))
        }
        Err(error) => Err(interrupted_error(format!(
            "cannot confirm that this member has the latest writes ({}); choose a voter that has \
             a quorum, or add --consistency=s to save data that may be stale",
            format_rpc_error(error)
        ))),
    }
}

/// Writes the stream to the file; returns the server's version, which is empty if the server does
/// not send it.
async fn download(
    mut replies: ReplyStream<SnapshotResponse>,
    mut file: Box<dyn FileWriter>,
) -> Result<String, Failure> {
    let mut size = 0;
    let mut version = String::new();
    while let Some(reply) = replies.next().await {
        let response = reply.map_err(|error| interrupted_error(format_rpc_error(error)))?;
        size += response.blob.len() as u64;
        if version.is_empty() {
            version = response.version;
        }
        file.write(response.blob).await.map_err(interrupted_error)?;
    }
    if size % PAGE_BYTES != HASH_BYTES {
        return Err(interrupted_error(format!("sha256 checksum not found [bytes: {size}]")));
    }
    file.finish().await.map_err(interrupted_error)?;
    Ok(version)
}

fn interrupted_error(message: String) -> Failure {
    Failure::new(ExitStatus::Interrupted, message)
}
