//! The `recheck` benchmark: how long other requests wait while a member rechecks the permissions of
//! 100,000 watchers after a role change.

use std::fmt::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use coracle_api::authpb::Permission;
use coracle_api::authpb::permission::Type;
use coracle_api::etcdserverpb as pb;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use futures_util::future::try_join_all;
use h2::SendStream;
use prost::Message;

use crate::client::{Connection, ResponseStream, Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, QUOTA_BYTES, Setup, System};
use crate::load::block_on;
use crate::{document, report};

const WATCHERS: usize = 100_000;
const MAX_CONNECTIONS: usize = 100;
/// How long the probe runs after a change that cancels no watcher.
const OBSERVATION: Duration = Duration::from_secs(3);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The file to which the report is written.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let mut table =
        "| streams | no change | none cancelled | all cancelled | all cancelled after |\n\
                     |--:|--:|--:|--:|--:|\n"
            .to_owned();
    for streams in [1, 1000, WATCHERS] {
        options.programs.prepare()?;
        let setup = Setup { cores: Cores::All, quota: QUOTA_BYTES, tls: false, flags: Vec::new() };
        let cluster = Cluster::start_with(&options.programs, System::Coracle, 1, setup)?;
        let cells = block_on(measure(cluster.endpoints()[0], streams))?;
        let cells = cells.map(|cell| format!("{:.0} ms", cell.as_secs_f64() * 1000.0));
        writeln!(table, "| {streams} | {} |", cells.join(" | "))?;
    }
    document::print(&table);
    document::write(&options.output, report::RECHECK_SECTION, &table)?;
    options.programs.prepare().map(drop)
}

/// Returns the cells of one row.
async fn measure(endpoint: SocketAddr, streams: usize) -> Result<[Duration; 4]> {
    enable_auth(&Connection::open(endpoint).await?).await?;
    let (root_token, token) = (log_in(endpoint, "root").await?, log_in(endpoint, "app").await?);
    let root = Connection::open(endpoint).await?.with_token(&root_token)?;
    let connections = streams.min(MAX_CONNECTIONS);
    let open_all = (0..connections).map(async |_| {
        let (connection, mut opened) =
            (Connection::open(endpoint).await?.with_token(&token)?, vec![]);
        for _ in 0..streams / connections {
            opened.push(Watchers::open(&connection, WATCHERS / streams).await?);
        }
        anyhow::Ok(opened)
    });
    let opened = try_join_all(open_all).await?;
    let observe = || tokio::time::sleep(OBSERVATION);
    let probe = Probe { endpoint, token: &root_token };
    let quiet = probe.during(async {
        observe().await;
        Ok(())
    });
    let quiet = quiet.await?;
    let kept = probe.during(async {
        grant(&root, "other/", Type::Read).await?;
        observe().await;
        Ok(())
    });
    let kept = kept.await?;
    let start = Instant::now();
    let cancelled = probe.during(async {
        grant(&root, "app/", Type::Write).await?;
        for mut watchers in opened.into_iter().flatten() {
            watchers.expect_each(|response| response.canceled).await?;
        }
        Ok(())
    });
    Ok([quiet, kept, cancelled.await?, start.elapsed()])
}

async fn enable_auth(connection: &Connection) -> Result<()> {
    connection.unary::<()>(Rpc::RoleAdd, &pb::AuthRoleAddRequest { name: "app".into() }).await?;
    grant(connection, "app/", Type::Read).await?;
    for name in ["root", "app"].map(str::to_owned) {
        let (user, role, password) = (name.clone(), name.clone(), name.clone());
        let add = pb::AuthUserAddRequest { name, password, ..Default::default() };
        connection.unary::<()>(Rpc::UserAdd, &add).await?;
        let grant = pb::AuthUserGrantRoleRequest { user, role };
        connection.unary::<()>(Rpc::UserGrantRole, &grant).await?;
    }
    connection.unary(Rpc::AuthEnable, &pb::AuthEnableRequest {}).await
}

async fn grant(connection: &Connection, prefix: &'static str, access: Type) -> Result<()> {
    let (key, range_end) = (prefix.into(), prefix.replace('/', "0").into());
    let perm = Some(Permission { perm_type: access.into(), key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: "app".into(), perm };
    connection.unary(Rpc::RoleGrantPermission, &request).await
}

async fn log_in(endpoint: SocketAddr, user: &str) -> Result<String> {
    let request = pb::AuthenticateRequest { name: user.into(), password: user.into() };
    let connection = Connection::open(endpoint).await?;
    Ok(connection.unary::<pb::AuthenticateResponse>(Rpc::Authenticate, &request).await?.token)
}

/// The watchers of one stream, each with its own key.
struct Watchers {
    count: usize,
    responses: ResponseStream,
    _requests: SendStream<Bytes>,
}

impl Watchers {
    async fn open(connection: &Connection, count: usize) -> Result<Watchers> {
        let create = |_| {
            let key = format!("app/{:016x}", rand::random::<u64>()).into();
            let create = pb::WatchCreateRequest { key, ..Default::default() };
            framed(&pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
        };
        let requests = (0..count).flat_map(create).collect();
        let (_requests, responses) = connection.stream(Rpc::Watch, requests).await?;
        let mut watchers = Watchers { count, responses, _requests };
        watchers.expect_each(|response| response.created && !response.canceled).await?;
        Ok(watchers)
    }

    async fn expect_each(&mut self, is_expected: fn(&pb::WatchResponse) -> bool) -> Result<()> {
        for _ in 0..self.count {
            let message = self.responses.next().await?.context("the stream has ended")?;
            let response = pb::WatchResponse::decode(message)?;
            ensure!(is_expected(&response), "unexpected: {response:?}");
        }
        Ok(())
    }
}

/// A client that gets a key in a loop. It has its own thread, so that it does not wait for the
/// watchers' client.
struct Probe<'a> {
    endpoint: SocketAddr,
    token: &'a str,
}

impl Probe<'_> {
    /// Returns the longest request during `work`.
    async fn during(&self, work: impl Future<Output = Result<()>>) -> Result<Duration> {
        static IS_DONE: AtomicBool = AtomicBool::new(false);
        IS_DONE.store(false, Ordering::Relaxed);
        let (endpoint, token) = (self.endpoint, self.token.to_owned());
        let (ready, is_ready) = tokio::sync::oneshot::channel();
        let probing = std::thread::spawn(move || {
            block_on(async {
                let connection = Connection::open(endpoint).await?.with_token(&token)?;
                let get = pb::RangeRequest { key: "probe".into(), ..Default::default() };
                let mut longest = Duration::ZERO;
                _ = ready.send(());
                while !IS_DONE.load(Ordering::Relaxed) {
                    let start = Instant::now();
                    // A read that overlaps a change of roles fails, and clients retry it.
                    if connection.unary::<()>(Rpc::Range, &get).await.is_err() {
                        connection.unary::<()>(Rpc::Range, &get).await?;
                    }
                    longest = longest.max(start.elapsed());
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Ok(longest)
            })
        });
        // If the probe has failed, joining it reports why.
        _ = is_ready.await;
        let worked = work.await;
        IS_DONE.store(true, Ordering::Relaxed);
        worked.and(probing.join().map_err(|_| anyhow!("the probe has panicked"))?)
    }
}
