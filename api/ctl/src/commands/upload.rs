//! The `snapshot upload` command.

use futures_util::future::{Either, pending, select};

use super::{Command, Context, Failure};
use crate::args::{Flag, FlagKind};
use crate::environment::UploadOptions;

pub(super) const COMMAND: Command =
    Command::new("upload", "Restores a snapshot in an edge store (not in etcd)")
        .usage("<filename>")
        .long(
            "Sends the file in parts to a store in a Durable Object, and waits until the store\n\
             serves the restored data. --command-timeout applies only if it is set.",
        )
        .flags(&FLAGS)
        .run(|context| Box::pin(upload(context)));

static FLAGS: [Flag; 2] = [
    Flag::new(
        "bump-revision",
        FlagKind::Uint64,
        "0",
        "Add exactly this to the snapshot's revision; 0 keeps its history (default: by the clock)",
    ),
    Flag::new(
        "replace",
        FlagKind::Bool,
        "false",
        "Discard the keys, leases and users that the store has",
    ),
];

async fn upload(context: &Context<'_>) -> Result<(), Failure> {
    let path = context.only_argument("snapshot upload expects one argument <filename>")?;
    let connection = context.connection().await?;
    let [endpoint] = &connection.endpoints[..] else {
        return Err(Failure::arguments("snapshot upload needs exactly one endpoint"));
    };
    let (environment, parsed) = (context.environment, &context.parsed);
    let bump_revision = parsed.is_set("bump-revision").then(|| parsed.uint64("bump-revision"));
    let options = UploadOptions { bump_revision, may_replace: parsed.is_enabled("replace") };
    let uploaded = environment.upload_snapshot(connection.clone(), &path, options);
    let timeout = match parsed.is_set("command-timeout") {
        true => environment.sleep(parsed.duration("command-timeout")),
        false => Box::pin(pending()),
    };
    let late = "context deadline exceeded; the snapshot may or may not have been restored";
    match select(uploaded, timeout).await {
        Either::Left((result, _)) => result.map_err(Failure::error)?,
        Either::Right(_) => return Err(Failure::error(late)),
    }
    context.print(&format!("Snapshot restored at {endpoint}"));
    Ok(())
}
