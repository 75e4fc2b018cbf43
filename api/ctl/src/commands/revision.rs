//! The `revision` command, and the `--time` flag of other commands.

use coracle_api::moment::{Moment, MomentRequest};

use super::{Command, Context, Failure};
use crate::args::{Flag, ParsedArgs};
use crate::client::Client;
use crate::codes::UNIMPLEMENTED;
use crate::format::Format;

pub(super) const COMMAND: Command = Command::new(
    "revision",
    "Maps a revision to its timestamp, or a time to its revision (not in etcd)",
)
.usage("[revision | --time=TIME]")
.flags(&[TIME])
.run(|context| Box::pin(revision(context)));

pub(super) const TIME: Flag = Flag::text(
    "time",
    "Use the revision at this time: 2027-01-31T14:05:00Z, 14:05, or an age such as 10m (not in \
     etcd)",
);

async fn revision(context: &Context<'_>) -> Result<(), Failure> {
    let unix_millis = parse_time_flag(context, &context.parsed)?;
    let revision = match (context.arguments(), unix_millis) {
        ([], _) => Some(0),
        ([number], None) => String::from_utf8_lossy(number).parse().ok().filter(|it| *it >= 0),
        _ => None,
    };
    let revision =
        revision.ok_or_else(|| Failure::arguments("specify either one revision or --time"))?;
    let request = MomentRequest { revision, unix_millis, serializable: false };
    let Moment { revision, unix_millis } =
        query_revision_time(context, &*context.client().await?, request).await?;
    context.print(&match (
        context.format()?,
        unix_millis.map(|it| context.environment.format_time(it)),
    ) {
        (Format::Json, Some(time)) => format!(r#"{{"revision":{revision},"time":"{time}"}}"#),
        (Format::Json, None) => format!(r#"{{"revision":{revision}}}"#),
        (_, time) => format!("{revision}, {}", time.as_deref().unwrap_or("time unknown")),
    });
    Ok(())
}

/// Parses the [`TIME`] flag into Unix milliseconds, if it is set.
pub(super) fn parse_time_flag(
    context: &Context<'_>,
    parsed: &ParsedArgs,
) -> Result<Option<u64>, Failure> {
    if parsed.is_set("time") && parsed.is_set("rev") {
        return Err(Failure::arguments("specify only one of --rev and --time"));
    }
    let time = parsed.is_set("time").then(|| context.environment.parse_time(parsed.text("time")));
    time.transpose().map_err(Failure::arguments)
}

/// The revision that was current at `unix_millis`.
pub(super) async fn revision_at_time(
    context: &Context<'_>,
    client: &dyn Client,
    unix_millis: u64,
) -> Result<i64, Failure> {
    let serializable = context.parsed.text("consistency") == "s";
    let request = MomentRequest { revision: 0, unix_millis: Some(unix_millis), serializable };
    Ok(query_revision_time(context, client, request).await?.revision)
}

async fn query_revision_time(
    context: &Context<'_>,
    client: &dyn Client,
    request: MomentRequest,
) -> Result<Moment, Failure> {
    context.with_command_timeout(client.moment(request)).await.map_err(|error| match error.code {
        UNIMPLEMENTED => {
            Failure::error("this server does not record revision timestamps; use --rev")
        }
        _ => error.into(),
    })
}
