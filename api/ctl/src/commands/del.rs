//! `del`, and its checks against deleting more keys than were meant.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::error::Error;
use coracle_api::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use coracle_api::go::quote;

use super::{Command, Context, Failure, parse_key_range};
use crate::args::{Flag, ParsedArgs};
use crate::client::Client;
use crate::environment::Strictness;
use crate::format::Output;
use crate::key_range::prefix_range;

pub(super) const COMMAND: Command =
    Command::new("del", "Removes the specified key or range of keys [key, range_end)")
        .usage("[options] <key> [range_end]")
        .flags(&FLAGS)
        .run(|context| Box::pin(del(context)));

pub(super) static FLAGS: [Flag; 5] = [
    Flag::switch("all", "delete every key (not in etcd)"),
    Flag::switch(
        "from-key",
        "delete keys that are greater than or equal to the given key using byte compare",
    ),
    Flag::switch("prefix", "delete keys with matching prefix"),
    Flag::switch("prev-kv", "return deleted key-value pairs"),
    Flag::switch("range", "delete range of keys"),
];

/// How long etcdctl 3.7 waits after its warning.
const WARNING_PAUSE: Duration = Duration::from_secs(2);

async fn del(context: &Context<'_>) -> Result<(), Failure> {
    let Deletion { request, unconfirmed } = parse(context, &context.parsed)?;
    let client = context.client().await?;
    if let Some(unconfirmed) = unconfirmed {
        unconfirmed.warn(context, &*client).await?;
    }
    let response = context.with_command_timeout(client.delete_range(request)).await?;
    context.show(&Output::Delete(response))
}

pub(super) struct Deletion {
    pub(super) request: DeleteRangeRequest,
    /// The caller must call [`Unconfirmed::warn`] before it sends the request.
    pub(super) unconfirmed: Option<Unconfirmed>,
}

/// A deletion of many keys that no flag has asked for.
pub(super) enum Unconfirmed {
    /// `del KEY END` without `--range`.
    Range { key: Bytes, end: Bytes },
    /// An empty key with `--prefix` or `--from-key`, and without `--all`.
    Everything,
}

/// Builds the request from the arguments.
pub(super) fn parse(context: &Context<'_>, parsed: &ParsedArgs) -> Result<Deletion, Failure> {
    let is_all = parsed.is_enabled("all");
    let (key, range_end) = match parsed.arguments.as_slice() {
        [] if is_all => prefix_range(b""),
        [key] if is_all && key.is_empty() => prefix_range(b""),
        _ if is_all => {
            return Err(Failure::arguments("--all deletes every key; omit it or the key"));
        }
        [_] | [_, _] => parse_key_range(parsed)?,
        arguments => {
            let usage =
                "del command needs one argument as key and an optional argument as range_end";
            let failure = Failure::arguments(usage);
            let hint = "del takes one key, or one range with --range; run it once for each key";
            return Err(match arguments {
                [] => failure,
                _ => failure.with_hint(context.environment.invocation(), hint.to_owned()),
            });
        }
    };
    let (key, range_end) = (Bytes::from(key), Bytes::from(range_end));
    let unconfirmed = match parsed.arguments.as_slice() {
        _ if is_all || range_end.is_empty() => None,
        [only] if only.is_empty() => Some(Unconfirmed::Everything),
        [_, _] if !parsed.is_enabled("range") => {
            Some(Unconfirmed::Range { key: key.clone(), end: range_end.clone() })
        }
        _ => None,
    };
    if let Some(unconfirmed) = &unconfirmed
        && context.environment.strictness() == Strictness::Strict
    {
        return Err(unconfirmed.rejection());
    }
    let request = DeleteRangeRequest { key, range_end, prev_kv: parsed.is_enabled("prev-kv") };
    Ok(Deletion { request, unconfirmed })
}

impl Unconfirmed {
    fn rejection(&self) -> Failure {
        Failure::arguments(match self {
            Unconfirmed::Range { key, end } => format!(
                "this would delete every key from {} up to {}; add --range to do that, or run del \
                 once for each key",
                quote(key),
                quote(end)
            ),
            Unconfirmed::Everything => {
                "the key is empty, so this would delete every key; write `del --all` to do that"
                    .to_owned()
            }
        })
    }

    /// Warns and waits as etcdctl 3.7 does, because scripts for older releases delete ranges this
    /// way. Fails if the arguments are evidently not meant as a range.
    pub(super) async fn warn(
        &self,
        context: &Context<'_>,
        client: &dyn Client,
    ) -> Result<(), Failure> {
        let (keys, flag) = match self {
            Unconfirmed::Range { key, end } => {
                (format!("Keys between {} and {}", quote(key), quote(end)), "--range")
            }
            Unconfirmed::Everything => ("All keys".to_owned(), "--all"),
        };
        if context.environment.strictness() == Strictness::Lenient {
            context
                .eprint(&format!("Warning: {keys} will be deleted. Confirm that with `{flag}`."));
            return Ok(());
        }
        if let Unconfirmed::Range { key, end } = self
            && is_list_of_keys(context, client, key, end).await?
        {
            return Err(self.rejection());
        }
        context.eprint(&format!(
            "Warning: {keys} will be deleted. Please interrupt the command within next 2 seconds \
             to cancel. You can provide `{flag}` flag to avoid the delay."
        ));
        context.environment.sleep(WARNING_PAUSE).await;
        Ok(())
    }
}

/// Whether `end` is an existing key in another directory than `key`, with other keys in between.
/// The end of a deliberate range is a sibling of its start, or a bound such as `app0`.
async fn is_list_of_keys(
    context: &Context<'_>,
    client: &dyn Client,
    key: &Bytes,
    end: &Bytes,
) -> Result<bool, Failure> {
    if directory(key) == directory(end) {
        return Ok(false);
    }
    let has_keys = async |key: Bytes, range_end: Bytes| {
        let request = RangeRequest { key, range_end, limit: 1, keys_only: true, ..<_>::default() };
        match context.with_command_timeout(client.range(request)).await {
            // A user may be allowed to delete keys, but not to read them.
            Err(error) if error.is(Error::PermissionDenied) => Ok(false),
            response => response.map(|found| !found.kvs.is_empty()),
        }
    };
    let after_key = Bytes::from([key, &b"\0"[..]].concat());
    Ok(has_keys(end.clone(), Bytes::new()).await? && has_keys(after_key, end.clone()).await?)
}

/// The part of `key` up to its last slash.
fn directory(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1)]
}
