//! The `options` command, which prints the global flags.

use super::{Command, Context, Failure};
use crate::help::global_options;

pub(super) const COMMAND: Command = Command::new("options", "Show the global command-line flags")
    .run(|context| Box::pin(std::future::ready(options(context))));

fn options(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("options command does not accept any arguments")?;
    let options = global_options();
    let text = format!("The following options can be passed to any command:\n\n{options}");
    context.environment.stdout(text.as_bytes());
    Ok(())
}
