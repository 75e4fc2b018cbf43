//! `backup end`.

use coracle_api::backup::EndBackupRequest;

use super::{Context, Exit, Failure, UNIMPLEMENTED};
use crate::args::Command;

pub(super) const COMMAND: Command = Command {
    name: "backup",
    usage: "<subcommand>",
    short: "Commands for the continuous backup (not in etcd)",
    long: "",
    flags: &[],
    subcommands: &[Command {
        name: "end",
        usage: "",
        short: "Declares that the backup's history has ended",
        long: "Members without --backup-to stop warning about the backup. Members with it begin a\n\
               new history, with their current flags. No file is deleted.",
        flags: &[],
        subcommands: &[],
        run: Some(|context| Box::pin(end(context))),
    }],
    run: None,
};

async fn end(context: &Context<'_>) -> Result<(), Failure> {
    if !context.arguments().is_empty() {
        return Err(Failure::arguments("backup end takes no arguments"));
    }
    let client = context.client().await?;
    let ended = context.within_timeout(client.end_backup(EndBackupRequest {})).await;
    let ended = ended.map_err(|error| match error.code {
        UNIMPLEMENTED => Failure::new(Exit::Error, "this server has no backup that could be ended"),
        _ => error.into(),
    })?;
    context.print(&match ended.history {
        Some(history) => format!("The history {history:016x} has ended, and its files stay."),
        None => "The cluster had no backup.".to_owned(),
    });
    context.print("Members that have --backup-to begin a new history.");
    Ok(())
}
