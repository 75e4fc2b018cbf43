//! `completion`: prints a script that completes commands and flags in a shell.

use super::{Command, Context, Failure, outline};
use crate::completion::completion_script;

pub(super) const COMMAND: Command = Command::new("completion", "Generate completion script")
    .usage("[bash|zsh|fish|powershell]")
    .long(
        "Load it in the current shell, or from your shell's profile:\n\n\
         bash:        source <(etcdctl completion bash)\n\
         zsh:         source <(etcdctl completion zsh)\n\
         fish:        etcdctl completion fish | source\n\
         powershell:  etcdctl completion powershell | Out-String | Invoke-Expression",
    )
    .run(|context| Box::pin(std::future::ready(completion(context))));

fn completion(context: &Context<'_>) -> Result<(), Failure> {
    let shell = context.only_argument("")?;
    let Some(script) = completion_script(&outline(), &shell) else {
        let message = format!(
            "invalid argument \"{shell}\" for \"{} completion\": expected bash, zsh, fish or \
             powershell",
            context.environment.invocation().ctl_command()
        );
        return Err(Failure::arguments(message));
    };
    context.environment.stdout(script.as_bytes());
    Ok(())
}
