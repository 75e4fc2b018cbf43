//! `lease grant`, `revoke`, `timetolive`, `list` and `keep-alive`.

use std::time::Duration;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use futures_util::StreamExt;
use futures_util::future::{Either, select};

use super::failover::FailoverClient;
use super::renewal::{LeaseRenewer, RENEWALS_PER_TTL, sleep_until};
use super::{Command, Context, ExitStatus, Failure, hints};
use crate::args::Flag;
use crate::client::RpcError;
use crate::format::{Format, Output};

pub(super) const COMMAND: Command =
    Command::new("lease", "Lease related commands").usage("<subcommand>").subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("grant", "Creates leases").usage("<ttl>").run(|context| Box::pin(grant(context))),
    Command::new("keep-alive", "Keeps leases alive (renew)")
        .usage("[options] <leaseID>")
        .flags(&KEEP_ALIVE_FLAGS)
        .run(|context| Box::pin(keep_alive(context))),
    Command::new("list", "List all active leases").run(|context| Box::pin(list(context))),
    Command::new("revoke", "Revokes leases")
        .usage("<leaseID>")
        .run(|context| Box::pin(revoke(context))),
    Command::new("timetolive", "Get lease information")
        .usage("<leaseID> [options]")
        .flags(&TIME_TO_LIVE_FLAGS)
        .run(|context| Box::pin(time_to_live(context))),
];

static KEEP_ALIVE_FLAGS: [Flag; 1] = [Flag::switch(
    "once",
    "Resets the keep-alive time to its original value and exits immediately",
)];
static TIME_TO_LIVE_FLAGS: [Flag; 1] = [Flag::switch("keys", "Get keys attached to this lease")];

/// Parses the only argument as a lease ID. `usage_error` is the message for a wrong number of
/// arguments.
fn lease_id(context: &Context<'_>, usage_error: &str) -> Result<i64, Failure> {
    let argument = context.only_argument(usage_error)?;
    hints::parse_lease(context.environment.invocation(), "bad lease ID arg", &argument)
}

async fn grant(context: &Context<'_>) -> Result<(), Failure> {
    let argument = context.only_argument("lease grant command needs TTL argument")?;
    let ttl = hints::parse_ttl(context.environment.invocation(), &argument)?;
    let client = context.client().await?;
    let response =
        context.with_command_timeout(client.lease_grant(LeaseGrantRequest { ttl, id: 0 }));
    let response = response
        .await
        .map_err(|error| Failure::error(format!("failed to grant lease ({error})")))?;
    context.show(&Output::LeaseGrant(response))
}

async fn revoke(context: &Context<'_>) -> Result<(), Failure> {
    let id = lease_id(context, "lease revoke command needs 1 argument")?;
    let client = context.client().await?;
    let response = context.with_command_timeout(client.lease_revoke(LeaseRevokeRequest { id }));
    let response = response
        .await
        .map_err(|error| Failure::error(format!("failed to revoke lease ({error})")))?;
    context.show(&Output::LeaseRevoke(id, response))
}

async fn time_to_live(context: &Context<'_>) -> Result<(), Failure> {
    let id = lease_id(context, "lease timetolive command needs lease ID as argument")?;
    let keys = context.parsed.is_enabled("keys");
    let client = context.client().await?;
    let request = LeaseTimeToLiveRequest { id, keys };
    let response = context.with_command_timeout(client.lease_time_to_live(request)).await;
    context.show(&Output::LeaseTimeToLive(response.map_err(bad_connection)?, keys))
}

async fn list(context: &Context<'_>) -> Result<(), Failure> {
    let client = context.client().await?;
    let response = context.with_command_timeout(client.lease_leases(LeaseLeasesRequest {})).await;
    context.show(&Output::LeaseList(response.map_err(bad_connection)?))
}

fn bad_connection(error: RpcError) -> Failure {
    Failure::new(ExitStatus::BadConnection, error.message)
}

async fn keep_alive(context: &Context<'_>) -> Result<(), Failure> {
    let id = lease_id(context, "lease keep-alive command needs lease ID as argument")?;
    let cluster = FailoverClient::connect(context).await?;
    let renewer = LeaseRenewer::new(&cluster, id, None);
    if context.parsed.is_enabled("once") {
        let renewal = cluster.call(&|client| renewer.renew_once(client)).await;
        let gone = || Failure::new(ExitStatus::BadConnection, Error::LeaseNotFound.to_string());
        let renewal = renewal.map_err(bad_connection)?.ok_or_else(gone)?;
        return context.show(&Output::LeaseKeepAlive(renewal.response));
    }
    let (environment, parsed) = (context.environment, &context.parsed);
    let first_limit = (parsed.duration("dial-timeout") + Duration::from_secs(1))
        .max(parsed.duration("command-timeout"));
    let mut deadline = environment.now() + first_limit;
    let mut is_renewed = false;
    let mut renewals = renewer.renewals(RENEWALS_PER_TTL);
    while let Either::Left((renewal, _)) =
        select(renewals.next(), sleep_until(environment, deadline)).await
    {
        let Some(renewal) = renewal else {
            if context.format()? == Format::Simple {
                context.print(&format!("lease {id:016x} expired or revoked."));
            }
            return Ok(());
        };
        (deadline, is_renewed) = (renewal.validity.at_percent(100), true);
        context.show(&Output::LeaseKeepAlive(renewal.response))?;
    }
    let cause = cluster.last_error();
    if !is_renewed {
        let message = format!("cannot renew lease {id:016x}: {cause}");
        return Err(Failure::new(ExitStatus::BadConnection, message));
    }
    // Only warn, because the lease may still exist, for example after quorum loss. Scripts rely on
    // the command exiting, and on its exit code, to stop the work that the lease protects.
    context.eprint(&format!(
        "Warning: giving up on lease {id:016x}: no keep-alive has succeeded within its TTL \
         ({cause}); check it with `{} lease timetolive`",
        environment.invocation().ctl_command()
    ));
    Ok(())
}
