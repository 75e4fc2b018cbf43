//! `user add`, `delete`, `get`, `list`, `passwd`, `grant-role` and `revoke-role`.

use coracle_api::authpb::UserAddOptions;
use coracle_api::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};
use coracle_api::hidden::escape_hidden;

use super::line_reader::LineReader;
use super::mistakes::Mistake;
use super::{Command, Context, Failure};
use crate::args::{Flag, FlagKind};
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("user", "User related commands").usage("<subcommand>").subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("add", "Adds a new user")
        .usage("<user name or user:password> [options]")
        .flags(&ADD_FLAGS)
        .run(|context| Box::pin(add(context))),
    Command::new("delete", "Deletes a user")
        .usage("<user name>")
        .run(|context| Box::pin(delete(context))),
    Command::new("get", "Gets detailed information of a user")
        .usage("<user name> [options]")
        .flags(&GET_FLAGS)
        .run(|context| Box::pin(get(context))),
    Command::new("grant-role", "Grants a role to a user")
        .usage("<user name> <role name>")
        .run(|context| Box::pin(grant_role(context))),
    Command::new("list", "Lists all users").run(|context| Box::pin(list(context))),
    Command::new("passwd", "Changes password of user")
        .usage("<user name> [options]")
        .flags(&PASSWD_FLAGS)
        .run(|context| Box::pin(passwd(context))),
    Command::new("revoke-role", "Revokes a role from a user")
        .usage("<user name> <role name>")
        .run(|context| Box::pin(revoke_role(context))),
];

const INTERACTIVE: Flag = Flag::new(
    "interactive",
    FlagKind::Bool,
    "true",
    "Read password from stdin instead of interactive terminal",
);
static ADD_FLAGS: [Flag; 3] = [
    INTERACTIVE,
    Flag::text("new-user-password", "Supply password from the command line flag"),
    Flag::switch("no-password", "Create a user without password (CN based auth only)"),
];
static PASSWD_FLAGS: [Flag; 1] = [INTERACTIVE];
static GET_FLAGS: [Flag; 1] =
    [Flag::switch("detail", "Show permissions of roles granted to the user")];

async fn add(context: &Context<'_>) -> Result<(), Failure> {
    let argument = context.only_argument("user add command requires user name as its argument")?;
    let no_password = context.parsed.is_enabled("no-password");
    let from_flag = context.parsed.text("new-user-password");
    let (name, password) = if no_password {
        (argument, String::new())
    } else if !from_flag.is_empty() {
        (argument, from_flag.to_owned())
    } else if let Some((name, password)) = argument.split_once(':') {
        if name.is_empty() {
            return Err(Failure::arguments("empty user name is not allowed"));
        }
        (name.to_owned(), password.to_owned())
    } else {
        let password = new_password(context, &argument).await?;
        (argument, password)
    };
    let client = context.client().await?;
    let options = Some(UserAddOptions { no_password });
    let text = format!("User {name} created");
    let request = AuthUserAddRequest { name, password, options, hashed_password: String::new() };
    let added = context.with_command_timeout(client.user_add(request)).await?;
    context.show(&Output::AuthChanged { text, header: added.header })
}

/// Prompts twice for a new password. With `--interactive=false`, takes the first word of standard
/// input instead.
async fn new_password(context: &Context<'_>, name: &str) -> Result<String, Failure> {
    if !context.parsed.is_enabled("interactive") {
        let line = LineReader::new(context.environment).next_line().await;
        let line = line.map_err(Failure::arguments)?.unwrap_or_default();
        let line = String::from_utf8_lossy(&line).into_owned();
        let mut words = line.split_whitespace();
        let password = words.next().unwrap_or_default();
        if words.next().is_some() {
            let text = "--interactive=false reads only the first word of the password; omit it";
            context.report(Mistake::Harmful(text.to_owned()))?;
        }
        return Ok(password.to_owned());
    }
    let read_password = async |prompt: String| {
        let input = context.environment.read_password(&prompt).await;
        input.map_err(|error| Failure::arguments(format!("failed to ask password: {error}")))
    };
    let password = read_password(format!("Password of {name}: ")).await?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let again = read_password(format!("Type password of {name} again for confirmation: ")).await?;
    if again != password {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(password)
}

async fn delete(context: &Context<'_>) -> Result<(), Failure> {
    let name = context.only_argument("user delete command requires user name as its argument")?;
    let client = context.client().await?;
    let text = format!("User {name} deleted");
    let request = AuthUserDeleteRequest { name };
    let deleted = context.with_command_timeout(client.user_delete(request)).await?;
    context.show(&Output::AuthChanged { text, header: deleted.header })
}

async fn get(context: &Context<'_>) -> Result<(), Failure> {
    let name = context.only_argument("user get command requires user name as its argument")?;
    let client = context.client().await?;
    let request = AuthUserGetRequest { name: name.clone() };
    let response = context.with_command_timeout(client.user_get(request)).await?;
    if !context.parsed.is_enabled("detail") {
        return context.show(&Output::UserGet(name, response));
    }
    context.print(&format!("User: {}", escape_hidden(&name)));
    for role in response.roles {
        context.print("");
        let request = AuthRoleGetRequest { role: role.clone() };
        let response = context.with_command_timeout(client.role_get(request)).await?;
        context.show(&Output::RoleGet(role, response))?;
    }
    Ok(())
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("user list command requires no arguments")?;
    let client = context.client().await?;
    let request = AuthUserListRequest {};
    let response = context.with_command_timeout(client.user_list(request)).await?;
    context.show(&Output::UserList(response))
}

async fn passwd(context: &Context<'_>) -> Result<(), Failure> {
    let name = context.only_argument("user passwd command requires user name as its argument")?;
    let password = new_password(context, &name).await?;
    let client = context.client().await?;
    let hashed_password = String::new();
    let request = AuthUserChangePasswordRequest { name, password, hashed_password };
    let changed = context.with_command_timeout(client.user_change_password(request)).await?;
    let text = "Password updated".to_owned();
    context.show(&Output::AuthChanged { text, header: changed.header })
}

async fn grant_role(context: &Context<'_>) -> Result<(), Failure> {
    let usage_error = "user grant command requires user name and role name as its argument";
    let [user, role] = context.two_arguments(usage_error)?;
    let client = context.client().await?;
    let text = format!("Role {role} is granted to user {user}");
    let request = AuthUserGrantRoleRequest { user, role };
    let granted = context.with_command_timeout(client.user_grant_role(request)).await?;
    context.show(&Output::AuthChanged { text, header: granted.header })
}

async fn revoke_role(context: &Context<'_>) -> Result<(), Failure> {
    let usage_error = "user revoke-role requires user name and role name as its argument";
    let [name, role] = context.two_arguments(usage_error)?;
    let client = context.client().await?;
    let text = format!("Role {role} is revoked from user {name}");
    let request = AuthUserRevokeRoleRequest { name, role };
    let revoked = context.with_command_timeout(client.user_revoke_role(request)).await?;
    context.show(&Output::AuthChanged { text, header: revoked.header })
}
