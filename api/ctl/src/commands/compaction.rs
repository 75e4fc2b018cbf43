//! `compaction`.

use coracle_api::etcdserverpb::CompactionRequest;
use coracle_api::go::{parse_i64, quote};

use super::{Command, Context, Failure};
use crate::args::Flag;

pub(super) const COMMAND: Command =
    Command::new("compaction", "Compacts the event history in etcd")
        .usage("[options] <revision>")
        .flags(&FLAGS)
        .run(|context| Box::pin(compaction(context)));

static FLAGS: [Flag; 1] = [Flag::switch(
    "physical",
    "'true' to wait for compaction to physically remove all old revisions",
)];

async fn compaction(context: &Context<'_>) -> Result<(), Failure> {
    let argument = context.only_argument("compaction command needs 1 argument")?;
    let revision = parse_i64(&argument, 10).map_err(|error| {
        let message = format!(
            "bad revision {}: give a whole number; `coracle ctl revision` prints the current one",
            quote(argument.as_bytes())
        );
        Failure::error(error).with_hint(context.environment.invocation(), message)
    })?;
    let client = context.client().await?;
    let request = CompactionRequest { revision, physical: context.parsed.is_enabled("physical") };
    context.with_command_timeout(client.compact(request)).await?;
    context.print(&format!("compacted revision {revision}"));
    Ok(())
}
