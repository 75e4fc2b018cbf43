//! `-w simple` for users and roles.

use std::io::Write;

use coracle_api::authpb::Permission;
use coracle_api::authpb::permission::Type;
use coracle_api::hidden::escape_hidden;

use super::Output;
use crate::key_range::prefix_end;

/// Like `writeln!`, but ignores the result, because writing to an in-memory buffer cannot fail.
macro_rules! line {
    ($buffer:expr, $($argument:tt)*) => {
        let _ = writeln!($buffer, $($argument)*);
    };
}

pub(super) fn write_simple(out: &mut Vec<u8>, output: &Output) {
    match output {
        Output::AuthChanged { text, .. } => {
            line!(out, "{}", escape_hidden(text));
        }
        Output::AuthStatus(response) => {
            line!(out, "Authentication Status: {}", response.enabled);
            line!(out, "AuthRevision: {}", response.auth_revision);
        }
        Output::UserGet(name, response) => {
            let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
            line!(out, "User: {}\nRoles:{}", escape_hidden(name), escape_hidden(&roles));
        }
        Output::UserList(response) => write_names(out, &response.users),
        Output::RoleList(response) => write_names(out, &response.roles),
        Output::RoleGet(name, response) => {
            line!(out, "Role {}", escape_hidden(name));
            for (heading, kind) in [("KV Read:", Type::Read), ("KV Write:", Type::Write)] {
                line!(out, "{heading}");
                // etcd 3.5 lists no permissions for the root role, although it permits everything.
                if name == "root" && response.perm.is_empty() {
                    line!(out, "\t[, <open ended>");
                }
                let held = |each: &&Permission| [kind, Type::Readwrite].contains(&each.perm_type());
                response.perm.iter().filter(held).for_each(|each| write_permission(out, each));
            }
        }
        _ => {}
    }
}

fn write_names(out: &mut Vec<u8>, names: &[String]) {
    for name in names {
        line!(out, "{}", escape_hidden(name));
    }
}

/// Prints a permission's key range as `[from, to)`, and notes if the range is a prefix.
fn write_permission(out: &mut Vec<u8>, permission: &Permission) {
    let (key, end) = (&permission.key[..], &permission.range_end[..]);
    out.push(b'\t');
    if end.is_empty() {
        out.extend_from_slice(key);
    } else {
        out.push(b'[');
        out.extend_from_slice(key);
        match end {
            [0] => out.extend_from_slice(b", <open ended>"),
            _ => {
                out.extend_from_slice(b", ");
                out.extend_from_slice(end);
                out.push(b')');
            }
        }
        if !key.is_empty() && prefix_end(key) == end {
            out.extend_from_slice(b" (prefix ");
            out.extend_from_slice(key);
            out.push(b')');
        }
    }
    out.push(b'\n');
}
