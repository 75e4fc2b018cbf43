//! `role add`, `delete`, `get`, `list`, `grant-permission` and `revoke-permission`.

use coracle_api::authpb::Permission;
use coracle_api::authpb::permission::Type;
use coracle_api::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::{Command, Context, Failure, argument_text, from_key_range};
use crate::args::{Flag, ParsedArgs};
use crate::format::Output;
use crate::key_range::prefix_range;

pub(super) const COMMAND: Command =
    Command::new("role", "Role related commands").usage("<subcommand>").subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("add", "Adds a new role")
        .usage("<role name>")
        .run(|context| Box::pin(add(context))),
    Command::new("delete", "Deletes a role")
        .usage("<role name>")
        .run(|context| Box::pin(delete(context))),
    Command::new("get", "Gets detailed information of a role")
        .usage("<role name>")
        .run(|context| Box::pin(get(context))),
    Command::new("grant-permission", "Grants a key to a role")
        .usage("[options] <role name> <permission type> <key> [endkey]")
        .flags(&GRANT_FLAGS)
        .run(|context| Box::pin(grant_permission(context))),
    Command::new("list", "Lists all roles").run(|context| Box::pin(list(context))),
    Command::new("revoke-permission", "Revokes a key from a role")
        .usage("<role name> <key> [endkey]")
        .flags(&REVOKE_FLAGS)
        .run(|context| Box::pin(revoke_permission(context))),
];

static GRANT_FLAGS: [Flag; 2] = [
    Flag::switch(
        "from-key",
        "grant a permission of keys that are greater than or equal to the given key using byte \
         compare",
    ),
    Flag::switch("prefix", "grant a prefix permission"),
];
static REVOKE_FLAGS: [Flag; 2] = [
    Flag::switch(
        "from-key",
        "revoke a permission of keys that are greater than or equal to the given key using byte \
         compare",
    ),
    Flag::switch("prefix", "revoke a prefix permission"),
];

async fn add(context: &Context<'_>) -> Result<(), Failure> {
    let name = context.only_argument("role add command requires role name as its argument")?;
    let client = context.client().await?;
    let text = format!("Role {name} created");
    let request = AuthRoleAddRequest { name };
    let added = context.with_command_timeout(client.role_add(request)).await?;
    context.show(&Output::AuthChanged { text, header: added.header })
}

async fn delete(context: &Context<'_>) -> Result<(), Failure> {
    let role = context.only_argument("role delete command requires role name as its argument")?;
    let client = context.client().await?;
    let text = format!("Role {role} deleted");
    let request = AuthRoleDeleteRequest { role };
    let deleted = context.with_command_timeout(client.role_delete(request)).await?;
    context.show(&Output::AuthChanged { text, header: deleted.header })
}

async fn get(context: &Context<'_>) -> Result<(), Failure> {
    let role = context.only_argument("role get command requires role name as its argument")?;
    let client = context.client().await?;
    let request = AuthRoleGetRequest { role: role.clone() };
    let response = context.with_command_timeout(client.role_get(request)).await?;
    context.show(&Output::RoleGet(role, response))
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("role list command requires no arguments")?;
    let client = context.client().await?;
    let request = AuthRoleListRequest {};
    let response = context.with_command_timeout(client.role_list(request)).await?;
    context.show(&Output::RoleList(response))
}

async fn grant_permission(context: &Context<'_>) -> Result<(), Failure> {
    let [role, kind, range @ ..] = context.arguments() else {
        return Err(grant_usage_error());
    };
    if range.is_empty() {
        return Err(grant_usage_error());
    }
    let (name, kind) = (argument_text(role)?, lossy_string(kind));
    // As in Go's client, the permission type is case-insensitive.
    let perm_kind = match kind.to_ascii_uppercase().as_str() {
        "READ" => Type::Read,
        "WRITE" => Type::Write,
        "READWRITE" => Type::Readwrite,
        _ => return Err(Failure::arguments(format!("invalid permission type: {kind}"))),
    };
    let (key, range_end) = permission_range(&context.parsed, range)?;
    let client = context.client().await?;
    let done = format!("Role {name} updated");
    let (key, range_end) = (key.into(), range_end.into());
    let perm = Some(Permission { perm_type: perm_kind as i32, key, range_end });
    let request = AuthRoleGrantPermissionRequest { name, perm };
    let granted = context.with_command_timeout(client.role_grant_permission(request)).await?;
    context.show(&Output::AuthChanged { text: done, header: granted.header })
}

fn grant_usage_error() -> Failure {
    Failure::arguments(
        "role grant command requires role name, permission type, and key [endkey] as its argument",
    )
}

async fn revoke_permission(context: &Context<'_>) -> Result<(), Failure> {
    let usage_error =
        "role revoke-permission command requires role name and key [endkey] as its argument";
    let [role, range @ ..] = context.arguments() else {
        return Err(Failure::arguments(usage_error));
    };
    if range.is_empty() {
        return Err(Failure::arguments(usage_error));
    }
    let role = argument_text(role)?;
    let (key, range_end) = permission_range(&context.parsed, range)?;
    let client = context.client().await?;
    // As in etcdctl, the message shows the key as it was given.
    let (first, end) = (lossy_string(&range[0]), lossy_string(&range_end));
    let done = match end.as_str() {
        "" => format!("Permission of key {first} is revoked from role {role}"),
        "\0" => format!("Permission of range [{first}, <open ended> is revoked from role {role}"),
        _ => format!("Permission of range [{first}, {end}) is revoked from role {role}"),
    };
    let (key, range_end) = (key.into(), range_end.into());
    let request = AuthRoleRevokePermissionRequest { role, key, range_end };
    let revoked = context.with_command_timeout(client.role_revoke_permission(request)).await?;
    context.show(&Output::AuthChanged { text: done, header: revoked.header })
}

/// Builds the range from `key`, an optional end key and the flags. An empty key means the first
/// possible key.
fn permission_range(
    parsed: &ParsedArgs,
    arguments: &[Vec<u8>],
) -> Result<(Vec<u8>, Vec<u8>), Failure> {
    let (prefix, from_key) = (parsed.is_enabled("prefix"), parsed.is_enabled("from-key"));
    let exclusive = "--from-key and --prefix flags are mutually exclusive";
    match arguments {
        [_] | [] if prefix && from_key => Err(Failure::arguments(exclusive)),
        [key, ..] if key.is_empty() => {
            Ok((vec![0], if prefix || from_key { vec![0] } else { Vec::new() }))
        }
        [key] if prefix => Ok(prefix_range(key)),
        [key] if from_key => Ok(from_key_range(key)),
        [key] => Ok((key.clone(), Vec::new())),
        [_, _, ..] if prefix => {
            Err(Failure::arguments("unexpected endkey argument with --prefix flag"))
        }
        [_, _, ..] if from_key => {
            Err(Failure::arguments("unexpected endkey argument with --from-key flag"))
        }
        [key, end, ..] => Ok((key.clone(), end.clone())),
        [] => Err(grant_usage_error()),
    }
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
