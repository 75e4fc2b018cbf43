//! The `version` command.

use super::{Command, Context, Failure};
use crate::invocation::{API_VERSION, VERSION};

pub(super) const COMMAND: Command = Command::new("version", "Prints the version of etcdctl")
    .run(|context| Box::pin(version(context)));

async fn version(context: &Context<'_>) -> Result<(), Failure> {
    let release = context.environment.invocation().release_line();
    let text = format!("etcdctl version: {VERSION}\nAPI version: {API_VERSION}\n{release}");
    context.environment.stdout(text.as_bytes());
    Ok(())
}
