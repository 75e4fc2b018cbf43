//! `endpoint health`, `endpoint status`, `endpoint hashkv`: one result for each endpoint.

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{
    AlarmMember, AlarmType, HashKvRequest, MemberListRequest, RangeRequest, StatusRequest,
};
use coracle_api::go::format_duration;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::{Command, Context, Failure, alarm, format_rpc_error};
use crate::args::Flag;
use crate::environment::ConnectionConfig;
use crate::format::{EndpointHealth, Output};

pub(super) const CLUSTER_FLAG: Flag =
    Flag::switch("cluster", "use all endpoints from the cluster member list");

pub(super) const COMMAND: Command = Command::new("endpoint", "Endpoint related commands")
    .usage("<subcommand>")
    .flags(&GROUP_FLAGS)
    .subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    Command::new("hashkv", "Prints the KV history hash for each endpoint in --endpoints")
        .flags(&HASHKV_FLAGS)
        .run(|context| Box::pin(hash_kv(context))),
    Command::new("health", "Checks the healthiness of endpoints specified in `--endpoints` flag")
        .flags(&FLAGS)
        .run(|context| Box::pin(health(context))),
    Command::new("status", "Prints out the status of endpoints specified in `--endpoints` flag")
        .long(
            "When --write-out is set to simple, this command prints out comma-separated \
             status lists for each endpoint.\n\
             The items in the lists are endpoint, ID, version, db size, is leader, is \
             learner, raft term, raft index, raft applied index, errors.",
        )
        .flags(&FLAGS)
        .run(|context| Box::pin(status(context))),
];

static GROUP_FLAGS: [Flag; 1] = [CLUSTER_FLAG];
static FLAGS: [Flag; 1] = [CLUSTER_FLAG.inherited()];
static HASHKV_FLAGS: [Flag; 2] = [
    CLUSTER_FLAG.inherited(),
    Flag::int64("rev", "maximum revision to hash (default: latest revision)"),
];

/// The endpoints given, or with `--cluster` the client URLs of all members.
pub(super) async fn endpoints(
    context: &Context<'_>,
    connection: &ConnectionConfig,
) -> Result<Vec<String>, Failure> {
    if !context.parsed.is_enabled("cluster") {
        return Ok(connection.endpoints.clone());
    }
    let client = context.client_if_reachable(connection.clone()).await?;
    let request = MemberListRequest { linearizable: true };
    let listed = async { context.with_command_timeout(client?.member_list(request)).await };
    let response = listed.await.map_err(|error| {
        let what = "failed to fetch endpoints from etcd cluster member list";
        Failure::error(format!("{what}: {error}"))
    })?;
    let urls = response.members.into_iter().flat_map(|member| member.client_ur_ls);
    Ok(urls.collect())
}

/// Checks all endpoints concurrently, and prints them in the order in which they respond.
async fn health(context: &Context<'_>) -> Result<(), Failure> {
    let connection = context.connection().await?;
    let endpoints = endpoints(context, &connection).await?;
    let check = |endpoint| check_health(context, &connection, endpoint);
    let outcomes: FuturesUnordered<_> = endpoints.into_iter().map(check).collect();
    let list: Vec<_> = outcomes.collect().await;
    let is_healthy = list.iter().all(|health| health.is_healthy);
    context.show(&Output::EndpointHealth(list))?;
    if is_healthy { Ok(()) } else { Err(Failure::error("unhealthy cluster")) }
}

/// Checks one endpoint. A member is healthy if it serves a linearizable read and no alarm is
/// raised. A permission error also counts as served.
async fn check_health(
    context: &Context<'_>,
    connection: &ConnectionConfig,
    endpoint: String,
) -> EndpointHealth {
    let started = context.environment.now();
    let read = async {
        let client = context.connect(connection.with_endpoint(&endpoint)).await?;
        let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
        match context.with_command_timeout(client.range(request)).await {
            Err(error) if !error.is(Error::PermissionDenied) => Err(error),
            _ => Ok(client),
        }
    };
    let read = read.await;
    let duration = format_duration(context.environment.now().saturating_sub(started));
    let error = match read {
        Err(error) => format_rpc_error(error),
        Ok(client) => match alarm::alarms(context, client.as_ref()).await {
            Ok(response) => active_alarms(&response.alarms),
            Err(_) => "Unable to fetch the alarm list".into(),
        },
    };
    EndpointHealth { endpoint, is_healthy: error.is_empty(), duration, error }
}

/// Formats the alarms as the reason for an unhealthy result; empty if there are none.
fn active_alarms(alarms: &[AlarmMember]) -> String {
    let name = |alarm: &AlarmMember| match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::Nospace) => "NOSPACE ",
        Ok(AlarmType::Corrupt) => "CORRUPT ",
        _ => "UNKNOWN ",
    };
    match alarms {
        [] => String::new(),
        alarms => format!("Active Alarm(s): {}", alarms.iter().map(name).collect::<String>()),
    }
}

async fn status(context: &Context<'_>) -> Result<(), Failure> {
    let mut list = Vec::new();
    let mut has_failed = false;
    let connection = context.connection().await?;
    for endpoint in endpoints(context, &connection).await? {
        let client = context.client_if_reachable(connection.with_endpoint(&endpoint)).await?;
        let outcome =
            async { context.with_command_timeout(client?.status(StatusRequest {})).await };
        match outcome.await {
            Ok(response) => list.push((endpoint, response)),
            Err(error) => {
                has_failed = true;
                let what = "Failed to get the status of endpoint";
                context.eprint(&format!("{what} {endpoint} ({})", format_rpc_error(error)));
            }
        }
    }
    context.show(&Output::EndpointStatus(list))?;
    if has_failed { Err(Failure::silent()) } else { Ok(()) }
}

async fn hash_kv(context: &Context<'_>) -> Result<(), Failure> {
    let mut list = Vec::new();
    let mut failure = None;
    let connection = context.connection().await?;
    for endpoint in endpoints(context, &connection).await? {
        let request = HashKvRequest { revision: context.parsed.int64("rev") };
        let client = context.client_if_reachable(connection.with_endpoint(&endpoint)).await?;
        let outcome = async { context.with_command_timeout(client?.hash_kv(request)).await };
        match outcome.await {
            Ok(response) => list.push((endpoint, response)),
            Err(error) => {
                let what = "Failed to get the hash of endpoint";
                let error = format_rpc_error(error);
                context.eprint(&format!("{what} {endpoint} ({error})"));
                failure = Some(Failure::error(error));
            }
        }
    }
    context.show(&Output::EndpointHashKv(list))?;
    failure.map_or(Ok(()), Err)
}
