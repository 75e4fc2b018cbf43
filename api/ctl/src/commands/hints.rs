//! Errors for common mistakes. Called as `etcdctl`, the program prints etcdctl's own errors,
//! because scripts match them. Called as `coracle ctl`, it names the fix. Exit codes are the same.

use coracle_api::error::Error;
use coracle_api::etcdserverpb::MemberListRequest;
use coracle_api::go::{parse_i64, parse_u64, quote};

use super::{Command, Context, Failure};
use crate::args::whole_seconds;
use crate::client::Reply;
use crate::invocation::Invocation;

impl Failure {
    /// Replaces etcdctl's message, unless the program was called as `etcdctl`.
    pub(super) fn with_hint(self, invocation: Invocation, message: String) -> Failure {
        match invocation {
            Invocation::Etcd => self,
            Invocation::Coracle => Failure { message: Some(message), ..self },
        }
    }
}

pub(super) fn parse_ttl(invocation: Invocation, text: &str) -> Result<i64, Failure> {
    parse_i64(text, 10).map_err(|error| {
        let example = whole_seconds(text).unwrap_or(60);
        let message = format!(
            "bad TTL {}: give a whole number of seconds without a unit, as in `coracle ctl lease \
             grant {example}`",
            quote(text.as_bytes())
        );
        Failure::arguments(format!("bad TTL ({error})")).with_hint(invocation, message)
    })
}

/// Parses a lease ID. `subject` is the start of etcdctl's error message.
pub(super) fn parse_lease(
    invocation: Invocation,
    subject: &str,
    text: &str,
) -> Result<i64, Failure> {
    parse_i64(text, 16).map_err(|error| {
        let message = format!(
            "bad lease ID {}: give the hexadecimal ID that `coracle ctl lease list` prints",
            quote(text.as_bytes())
        );
        let failure = Failure::arguments(format!("{subject} ({error}), expecting ID in Hex"));
        failure.with_hint(invocation, message)
    })
}

/// Parses a member ID. `wrap_error` turns Go's error message into etcdctl's.
pub(super) async fn parse_member(
    context: &Context<'_>,
    text: &str,
    wrap_error: fn(String) -> String,
) -> Result<u64, Failure> {
    let error = match parse_u64(text, 16) {
        Ok(id) => return Ok(id),
        Err(error) => error,
    };
    let message = format!(
        "bad member ID {}: give the hexadecimal ID from the first column of `coracle ctl member \
         list`, not the member's name",
        quote(text.as_bytes())
    );
    let failure = Failure::arguments(wrap_error(error.into()));
    let failure = failure.with_hint(context.environment.invocation(), message);
    Err(with_member_id_hint(context, text, failure).await)
}

/// Awaits an RPC on the member whose ID is the first argument, and adds a hint if the user gave a
/// name instead. A name such as `db1` is also a valid hexadecimal ID, so only the cluster's
/// rejection reveals the mistake.
pub(super) async fn await_member_call<T>(
    context: &Context<'_>,
    reply: Reply<'_, T>,
) -> Result<T, Failure> {
    match context.with_command_timeout(reply).await {
        Err(error) if error.is(Error::MemberNotFound) || error.is(Error::BadLeaderTransferee) => {
            let text = String::from_utf8_lossy(&context.arguments()[0]);
            Err(with_member_id_hint(context, &text, error.into()).await)
        }
        outcome => Ok(outcome?),
    }
}

/// If `text` is a member's name, replaces the message of `failure` with a hint that gives the
/// member's ID.
async fn with_member_id_hint(context: &Context<'_>, text: &str, failure: Failure) -> Failure {
    if context.environment.invocation() == Invocation::Etcd {
        return failure;
    }
    let Ok(connection) = context.connection().await else { return failure };
    let list = context.with_command_timeout(Box::pin(async {
        let client = context.environment.connect(connection).await?;
        client.member_list(MemberListRequest { linearizable: false }).await
    }));
    let members = list.await.unwrap_or_default().members;
    let Some(member) = members.iter().find(|member| member.name == text && !text.is_empty()) else {
        return failure;
    };
    let name = quote(text.as_bytes());
    let message = format!("{name} is a member's name; give its ID instead: {:x}", member.id);
    failure.with_hint(Invocation::Coracle, message)
}

/// The command to suggest instead of the unknown subcommand `name` of `group`. Most of the
/// recognised names are commands of etcd's v2 API, or of other programs.
pub(crate) fn suggested_command(group: &Command, name: &[u8]) -> Option<&'static str> {
    let has = |name: &&str| group.subcommands.iter().any(|command| command.name == *name);
    let candidates: &[&str] = match name {
        b"ls" | b"list" | b"keys" if has(&"put") => return Some("get PREFIX --prefix --keys-only"),
        b"rmdir" if has(&"put") => return Some("del PREFIX --prefix"),
        b"cluster-health" if has(&"put") => return Some("endpoint health --cluster"),
        b"exec-watch" if has(&"put") => return Some("watch KEY -- COMMAND"),
        b"set" | b"mk" | b"update" if has(&"put") => return Some("put KEY VALUE"),
        b"rm" | b"remove" | b"delete" if has(&"put") => return Some("del KEY"),
        b"rm" | b"remove" | b"del" | b"delete" => &["remove", "delete", "revoke"],
        b"ls" => &["list"],
        _ => &[],
    };
    candidates.iter().copied().find(has)
}
