//! `backup end`.

use coracle_api::backup::EndBackupRequest;

use super::{Command, Context, Failure};
use crate::codes::UNIMPLEMENTED;

pub(super) const COMMAND: Command =
    Command::new("backup", "Continuous backup commands (not in etcd)")
        .usage("<subcommand>")
        .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[Command::new("end", "Ends the backup's current generation")
    .long(
        "Members without --backup-to stop warning about the backup. Members with it start a\n\
         new generation using their current flags. No files are deleted.",
    )
    .run(|context| Box::pin(end(context)))];

async fn end(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("backup end takes no arguments")?;
    let client = context.client().await?;
    let ended = context.with_command_timeout(client.end_backup(EndBackupRequest {})).await;
    let ended = ended.map_err(|error| match error.code {
        UNIMPLEMENTED => Failure::error("this server has no backup to end"),
        _ => error.into(),
    })?;
    context.print(&match ended.generation {
        Some(generation) => {
            format!("The generation {generation:016x} has ended; its files are kept.")
        }
        None => "The cluster had no backup.".to_owned(),
    });
    context.print("Members with --backup-to will start a new generation.");
    Ok(())
}
