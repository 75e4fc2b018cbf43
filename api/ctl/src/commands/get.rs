//! `get`.

use coracle_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_api::go::quote;
use futures_util::StreamExt;

use super::revision;
use super::{Command, Context, ExitStatus, Failure, parse_key_range};
use crate::args::{Flag, FlagKind, ParsedArgs};
use crate::client::{Client, RpcError};
use crate::format::{Format, Output, Style};

pub(super) const COMMAND: Command = Command::new("get", "Gets the key or a range of keys")
    .usage("[options] <key> [range_end]")
    .flags(&FLAGS)
    .run(|context| Box::pin(get(context)));

pub(super) const CONSISTENCY_FLAG: Flag =
    Flag::new("consistency", FlagKind::Text, "l", "Linearizable(l) or Serializable(s)");

pub(super) static FLAGS: [Flag; 16] = [
    CONSISTENCY_FLAG,
    Flag::switch("count-only", "Get only the count"),
    Flag::switch(
        "from-key",
        "Get keys that are greater than or equal to the given key using byte compare",
    ),
    Flag::switch("keys-only", "Get only the keys"),
    Flag::int64("limit", "Maximum number of results"),
    Flag::int64("max-create-rev", "Maximum create revision"),
    Flag::int64("max-mod-rev", "Maximum modification revision"),
    Flag::int64("min-create-rev", "Minimum create revision"),
    Flag::int64("min-mod-rev", "Minimum modification revision"),
    Flag::text("order", "Order of results; ASCEND or DESCEND (ASCEND by default)"),
    Flag::switch("prefix", "Get keys with matching prefix"),
    Flag::switch("print-value-only", "Only write values when using the \"simple\" output format"),
    Flag::int64("rev", "Specify the kv revision"),
    Flag::text("sort-by", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION"),
    Flag::switch("stream", "Stream the range in chunks, regardless of its size"),
    revision::TIME,
];

async fn get(context: &Context<'_>) -> Result<(), Failure> {
    let mut request = build_request(&context.parsed)?;
    let time = revision::parse_time_flag(context, &context.parsed)?;
    let client = context.client().await?;
    if let Some(time) = time {
        request.revision = revision::revision_at_time(context, &*client, time).await?;
    }
    let response = if context.parsed.is_enabled("stream") {
        let stream = Box::pin(read_stream(&*client, request));
        context.with_command_timeout(stream).await?
    } else {
        context.with_command_timeout(client.range(request)).await?
    };
    let format = context.format()?;
    if context.parsed.is_enabled("count-only") && format != Format::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    let value_only = context.parsed.is_enabled("print-value-only");
    if value_only && format != Format::Simple {
        return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
    }
    let style = Style { value_only, ..context.style() };
    context.show_with_style(&Output::Get(response), style)
}

/// Reads a streamed range and concatenates its chunks. Falls back to a plain range request if the
/// member cannot stream.
async fn read_stream(
    client: &dyn Client,
    request: RangeRequest,
) -> Result<RangeResponse, RpcError> {
    let mut chunks = client.range_stream(request.clone());
    let mut whole = RangeResponse::default();
    while let Some(chunk) = chunks.next().await {
        let chunk = match chunk {
            // Fall back only for "unknown method". The stream also returns UNIMPLEMENTED for
            // requests with a sort order or filters, and that error goes to the caller.
            Err(error) if error.is_unknown_rpc() => {
                return client.range(request).await;
            }
            chunk => chunk?.range_response.unwrap_or_default(),
        };
        whole.kvs.extend(chunk.kvs);
        whole.header = chunk.header.or(whole.header);
        whole.more |= chunk.more;
        whole.count += chunk.count;
    }
    Ok(whole)
}

/// Parses the flag [`CONSISTENCY_FLAG`].
pub(super) fn is_serializable(parsed: &ParsedArgs) -> Result<bool, Failure> {
    match parsed.text("consistency") {
        "s" => Ok(true),
        "l" => Ok(false),
        other => {
            let message = format!("unknown consistency flag {}", quote(other.as_bytes()));
            Err(Failure::new(ExitStatus::BadFeature, message))
        }
    }
}

/// Builds the request from the arguments.
pub(super) fn build_request(parsed: &ParsedArgs) -> Result<RangeRequest, Failure> {
    if parsed.arguments.is_empty() {
        return Err(Failure::arguments(
            "get command needs one argument as key and an optional argument as range_end",
        ));
    }
    let (key, range_end) = parse_key_range(parsed)?;
    let (keys_only, count_only) = (parsed.is_enabled("keys-only"), parsed.is_enabled("count-only"));
    if keys_only && count_only {
        return Err(Failure::arguments(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    let serializable = is_serializable(parsed)?;
    let (sort_order, sort_target) = parse_sort_flags(parsed)?;
    let (min_create_revision, max_create_revision) = revision_limits(parsed, "Create")?;
    let (min_mod_revision, max_mod_revision) = revision_limits(parsed, "Mod")?;
    Ok(RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: parsed.int64("limit"),
        revision: parsed.int64("rev").max(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    })
}

/// The minimum and maximum revision filters of a `kind` (`Create` or `Mod`); 0 means no limit.
fn revision_limits(parsed: &ParsedArgs, kind: &str) -> Result<(i64, i64), Failure> {
    let name = kind.to_ascii_lowercase();
    let [min, max] = ["min", "max"].map(|end| parsed.int64(&format!("{end}-{name}-rev")).max(0));
    if (1..min).contains(&max) {
        let message = format!("getMin{kind}Rev(={min}) > getMax{kind}Rev(={max})");
        return Err(Failure::new(ExitStatus::BadFeature, message));
    }
    Ok((min, max))
}

fn parse_sort_flags(parsed: &ParsedArgs) -> Result<(SortOrder, SortTarget), Failure> {
    let bad =
        |what, value| Err(Failure::new(ExitStatus::BadFeature, format!("bad sort {what} {value}")));
    let order = parsed.text("order");
    let order = match order.to_ascii_uppercase().as_str() {
        "" => SortOrder::None,
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return bad("order", order),
    };
    let target = parsed.text("sort-by");
    let target = match target.to_ascii_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return bad("target", target),
    };
    // Keys are returned in ascending order anyway, and requesting that order would make the server
    // sort.
    if target == SortTarget::Key && order == SortOrder::Ascend {
        return Ok((SortOrder::None, target));
    }
    Ok((order, target))
}
