//! `auth enable`, `disable` and `status`.

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::{Command, Context, Failure};
use crate::format::Output;

pub(super) const COMMAND: Command = Command::new("auth", "Enable or disable authentication")
    .usage("<enable or disable>")
    .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("disable", "Disables authentication").run(|context| Box::pin(disable(context))),
    Command::new("enable", "Enables authentication").run(|context| Box::pin(enable(context))),
    Command::new("status", "Returns authentication status")
        .run(|context| Box::pin(status(context))),
];

/// Enables authentication. If the user root lacks the role root, grants it first.
async fn enable(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("auth enable command does not accept any arguments")?;
    let client = context.client().await?;
    loop {
        match context.with_command_timeout(client.auth_enable(AuthEnableRequest {})).await {
            Ok(_) => break,
            Err(error) if error.is(Error::RootRoleNotExist) => {
                let root = || "root".to_owned();
                let add = AuthRoleAddRequest { name: root() };
                context.with_command_timeout(client.role_add(add)).await?;
                let grant = AuthUserGrantRoleRequest { user: root(), role: root() };
                context.with_command_timeout(client.user_grant_role(grant)).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    context.print("Authentication Enabled");
    Ok(())
}

async fn disable(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("auth disable command does not accept any arguments")?;
    let client = context.client().await?;
    context.with_command_timeout(client.auth_disable(AuthDisableRequest {})).await?;
    context.print("Authentication Disabled");
    Ok(())
}

async fn status(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("auth status command does not accept any arguments")?;
    let client = context.client().await?;
    let response = context.with_command_timeout(client.auth_status(AuthStatusRequest {})).await?;
    context.show(&Output::AuthStatus(response))
}
