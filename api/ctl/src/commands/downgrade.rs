//! `downgrade validate`, `enable` and `cancel`.

use coracle_api::etcdserverpb::DowngradeRequest;
use coracle_api::etcdserverpb::downgrade_request::DowngradeAction;

use super::{Command, Context, Failure};
use crate::format::Output;

pub(super) const COMMAND: Command = Command::new("downgrade", "Downgrade related commands")
    .usage("<TARGET_VERSION>")
    .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("cancel", "Cancel the ongoing downgrade action to cluster")
        .run(|context| Box::pin(send(context, DowngradeAction::Cancel, String::new()))),
    Command::new("enable", "Start a downgrade action to cluster")
        .usage("<TARGET_VERSION>")
        .run(|context| Box::pin(run_with_target_version(context, DowngradeAction::Enable))),
    Command::new("validate", "Validate downgrade capability before starting downgrade")
        .usage("<TARGET_VERSION>")
        .run(|context| Box::pin(run_with_target_version(context, DowngradeAction::Validate))),
];

async fn run_with_target_version(
    context: &Context<'_>,
    action: DowngradeAction,
) -> Result<(), Failure> {
    let version = match context.arguments() {
        [] => return Err(Failure::arguments("TARGET_VERSION not provided")),
        [version] if version.is_empty() => {
            return Err(Failure::arguments("target version not provided"));
        }
        [version] => String::from_utf8_lossy(version).into_owned(),
        _ => return Err(Failure::arguments("too many arguments")),
    };
    send(context, action, version).await
}

async fn send(
    context: &Context<'_>,
    action: DowngradeAction,
    version: String,
) -> Result<(), Failure> {
    let client = context.client().await?;
    let request = DowngradeRequest { action: action.into(), version };
    let response = context.with_command_timeout(client.downgrade(request)).await?;
    context.show(&Output::Downgrade(action, response))
}
