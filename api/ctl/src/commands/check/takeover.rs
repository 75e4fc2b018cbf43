//! `check takeover`: checks whether a running etcd can be migrated to Coracle in place, and what
//! would change afterwards. It modifies no keys.

use std::collections::BTreeSet;

use coracle_api::error::Error;
use coracle_api::etcdserverpb::{
    AuthStatusRequest, HashKvRequest, Member, MemberListRequest, StatusRequest, StatusResponse,
};

use crate::client::Client;
use crate::commands::{Command, Context, Failure};
use crate::environment::ConnectionConfig;

pub(super) const COMMAND: Command = Command::new(
    "takeover",
    "Check a running etcd before migrating to Coracle",
)
.long(
    "Queries all members and lists what must be fixed first (PROBLEM) and what would change \
     (DIFFERS). Exits with 1 if there is a problem. It checks each member's flags, but not \
     its environment variables or configuration file.",
)
.run(|context| Box::pin(run(context)));

const OLD_VERSION_NOTE: &str = "Coracle behaves like etcd 3.7. JSON errors lack the `error` field \
                     unless --gateway-error-key is set, and some etcdctl output changes; see \
                     \"What to check if you come from 3.5\" in differences.md";
const AUTH_NOTE: &str = "authentication is enabled: clients must log in to list members, read the \
                        status and use leases, and only root may compact. Patroni 4.0.7 fails; \
                        4.1.5 works";
const GENERAL_NOTE: &str = "tools that open member/snap/db stop working, there are no go_* \
                      metrics, and the peer port cannot be behind an HTTP proxy";

#[derive(Default)]
struct Findings {
    problems: BTreeSet<String>,
    differences: BTreeSet<String>,
}

/// A connection to a member that responded, with its status.
struct ReachableMember {
    connection: ConnectionConfig,
    client: Box<dyn Client>,
    status: StatusResponse,
}

async fn run(context: &Context<'_>) -> Result<(), Failure> {
    context.no_arguments("check takeover command accepts no arguments")?;
    let connection = context.connection().await?;
    let client = context.client_for(connection.clone()).await?;
    let members = context
        .with_command_timeout(client.member_list(MemberListRequest { linearizable: false }))
        .await?
        .members;
    let (mut findings, mut voters) = (Findings::default(), Vec::new());
    for member in &members {
        let name = format!("{} ({:x})", member.name.escape_debug(), member.id);
        let Some(reached) = connect_to_member(context, &connection, member).await? else {
            findings.problems.insert(format!(
                "{name} does not respond. Migration needs only a majority, but start or remove it \
                 first if you can"
            ));
            continue;
        };
        let StatusResponse { version, db_size_in_use, .. } = &reached.status;
        context.print(&format!(
            "{name}: etcd {version}; migration needs up to {} MB of free space",
            db_size_in_use * 2 / 1_000_000 + 64
        ));
        findings.check_status(&name, &reached.status);
        findings.check_http_endpoints(context, &name, &reached.connection).await;
        voters.extend((!member.is_learner).then_some(reached));
    }
    findings.check_hashes(context, &voters).await;
    // etcd 3.4 lacks this call, and 3.5 rejects it without credentials if authentication is
    // enabled.
    let has_auth =
        match context.with_command_timeout(client.auth_status(AuthStatusRequest {})).await {
            Ok(status) => status.enabled,
            Err(error) => {
                let auth_errors = [Error::UserEmpty, Error::UserNotFound, Error::PermissionDenied];
                connection.credentials.is_some() || auth_errors.into_iter().any(|it| error.is(it))
            }
        };
    findings
        .differences
        .extend(has_auth.then_some(AUTH_NOTE).into_iter().chain([GENERAL_NOTE]).map(str::to_owned));
    findings.differences.iter().for_each(|text| context.print(&format!("DIFFERS: {text}")));
    findings.problems.iter().for_each(|text| context.print(&format!("PROBLEM: {text}")));
    context.print(if findings.problems.is_empty() { "PASS" } else { "FAIL" });
    if findings.problems.is_empty() { Ok(()) } else { Err(Failure::silent()) }
}

/// Connects to `member` through its client URLs, falling back to the given endpoints, because it
/// may advertise `localhost`.
async fn connect_to_member(
    context: &Context<'_>,
    all: &ConnectionConfig,
    member: &Member,
) -> Result<Option<ReachableMember>, Failure> {
    let mut tried = BTreeSet::new();
    for url in member.client_ur_ls.iter().chain(&all.endpoints).filter(|url| tried.insert(*url)) {
        // A learner cannot authenticate users.
        let credentials = all.credentials.clone().filter(|_| !member.is_learner);
        let connection = ConnectionConfig { credentials, ..all.with_endpoint(url) };
        if let Ok(client) = context.client_if_reachable(connection.clone()).await?
            && let Ok(status) = context.with_command_timeout(client.status(StatusRequest {})).await
            && status.header.is_some_and(|header| header.member_id == member.id)
        {
            return Ok(Some(ReachableMember { connection, client, status }));
        }
    }
    Ok(None)
}

impl Findings {
    fn check_status(&mut self, name: &str, status: &StatusResponse) {
        match status.version.strip_prefix("3.").and_then(|rest| rest.split('.').next()) {
            Some("4" | "5") => _ = self.differences.insert(OLD_VERSION_NOTE.to_owned()),
            Some("6" | "7") => {}
            _ => {
                _ = self
                    .problems
                    .insert(format!("{name}: Coracle reads the files of etcd 3.4 to 3.7"))
            }
        }
        self.problems.extend(
            status
                .errors
                .iter()
                .map(|error| format!("etcd reports {:?}; resolve that first", error.trim())),
        );
    }

    async fn check_http_endpoints(
        &mut self,
        context: &Context<'_>,
        name: &str,
        connection: &ConnectionConfig,
    ) {
        let fetch = |path| context.environment.fetch(connection.clone(), path);
        if fetch("/v2/keys/").await.is_ok_and(|page| page.contains("\"nodes\"")) {
            self.problems.insert(
                "there are v2 API keys, which the migration does not keep; convert or delete them"
                    .to_owned(),
            );
        }
        match fetch("/debug/vars").await.map(|vars| context.environment.check_server_flags(&vars)) {
            Ok(Ok(warnings)) => self.differences.extend(warnings),
            Ok(Err(error)) => {
                _ = self
                    .problems
                    .insert(format!("{name}: Coracle would not start with its flags: {error}"))
            }
            Err(error) => context.print(&format!("{name}: its flags were not checked ({error})")),
        }
    }

    async fn check_hashes(&mut self, context: &Context<'_>, voters: &[ReachableMember]) {
        let revisions = voters.iter().filter_map(|voter| Some(voter.status.header?.revision));
        let (revision, mut hashes) = (revisions.min().unwrap_or(0), Vec::new());
        for voter in voters.iter().filter(|_| voters.len() > 1) {
            match context
                .with_command_timeout(voter.client.hash_kv(HashKvRequest { revision }))
                .await
            {
                Ok(hash) => hashes.push((hash.compact_revision, hash.hash)),
                Err(error) => {
                    return context.print(&format!(
                        "WARNING: the members' hashes were not compared ({error}), so their data \
                         may differ. With authentication, this check needs the root role"
                    ));
                }
            }
        }
        if hashes.iter().any(|one| hashes.iter().any(|other| one.0 == other.0 && one != other)) {
            self.problems.insert(format!(
                "the members' data has diverged, so Coracle would raise the CORRUPT alarm; replace \
                 the member that `endpoint hashkv --cluster --rev={revision}` shows"
            ));
        }
    }
}
