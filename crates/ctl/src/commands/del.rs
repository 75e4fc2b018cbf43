//! `del`.

use coracle_api::etcdserverpb::DeleteRangeRequest;

use super::{Context, Failure, parse_key_range};
use crate::args::{Command, Flag, ParsedArgs};
use crate::format::Output;

pub(super) const COMMAND: Command =
    Command::new("del", "Removes the specified key or range of keys [key, range_end)")
        .usage("[options] <key> [range_end]")
        .flags(&FLAGS)
        .run(|context| Box::pin(del(context)));

pub(super) static FLAGS: [Flag; 4] = [
    Flag::switch(
        "from-key",
        "delete keys that are greater than or equal to the given key using byte compare",
    ),
    Flag::switch("prefix", "delete keys with matching prefix"),
    Flag::switch("prev-kv", "return deleted key-value pairs"),
    // Without this flag, newer releases of etcdctl wait two seconds before deleting a range.
    Flag::switch("range", "delete range of keys"),
];

async fn del(context: &Context<'_>) -> Result<(), Failure> {
    let request = build_request(&context.parsed)?;
    let client = context.client().await?;
    let response = context.with_command_timeout(client.delete_range(request)).await?;
    context.show(&Output::Delete(response))
}

/// Builds the request from the arguments.
pub(super) fn build_request(parsed: &ParsedArgs) -> Result<DeleteRangeRequest, Failure> {
    if !matches!(parsed.arguments.len(), 1 | 2) {
        return Err(Failure::arguments(
            "del command needs one argument as key and an optional argument as range_end",
        ));
    }
    let (key, range_end) = parse_key_range(parsed)?;
    Ok(DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: parsed.is_enabled("prev-kv"),
    })
}
