//! Clients for fault injection tests: writers, readers, a watcher and a lease holder. Each one
//! validates its responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use coracle_core::sync::Mutex;
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::HttpClient;
use coracle_tests::wait::{DEADLINE, eventually_async};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::open_socket;

/// The number of writing clients.
const WRITERS: usize = 8;
/// The number of watch events to receive between two faults.
const EVENTS_BETWEEN_FAULTS: i64 = 60;
/// The pause after a failed request.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// A key whose value is an increasing number.
#[derive(Clone)]
struct Counter {
    key: String,
    /// The last acknowledged number.
    acknowledged: Arc<AtomicU64>,
}

impl Counter {
    /// The number in the store, from a linearizable read; `None` if the read fails.
    async fn read(&self, client: &mut HttpClient, query: &str) -> Option<u64> {
        let range = json!({ "key": self.key }).to_string();
        let reply = client.post(&format!("/v3/kv/range{query}"), &range).await.ok()?;
        let found = reply.json();
        let value = found["kvs"][0]["value"].as_str().unwrap_or("0");
        reply.status.is_success().then(|| value.parse().ok())?
    }
}

/// Clients that continuously write to one key each, and a reader for each key.
pub(crate) struct Load {
    address: String,
    keys: Vec<Counter>,
    stopped: Arc<AtomicBool>,
    /// A description of a stale read, if one occurred.
    stale_read: Arc<Mutex<Option<String>>>,
}

impl Load {
    pub(crate) fn start(store: &EdgeStore) -> Load {
        let counter =
            |number| Counter { key: format!("a{number:03}"), acknowledged: Arc::default() };
        let (stopped, stale) = Default::default();
        let load = Load {
            address: store.address(),
            keys: (0..WRITERS).map(counter).collect(),
            stopped,
            stale_read: stale,
        };
        for key in &load.keys {
            tokio::spawn(run_writer(load.address.clone(), key.clone(), load.stopped.clone()));
            tokio::spawn(run_reader(
                load.address.clone(),
                key.clone(),
                load.stopped.clone(),
                load.stale_read.clone(),
            ));
        }
        load
    }

    /// Checks that the store contains all acknowledged writes. `query` can select the member.
    pub(crate) async fn check(&self, query: &str) -> Result<()> {
        let mut client = HttpClient::new(&self.address);
        for key in &self.keys {
            let last = key.acknowledged.load(Ordering::Relaxed);
            // The first reads may fail while the member starts.
            let read = async || Ok(key.read(&mut client, query).await);
            let found = eventually_async("a response", read).await?;
            ensure!(found >= last, "{} is {found} after {last}", key.key);
        }
        match self.stale_read.lock().take() {
            Some(stale) => bail!("{stale}"),
            None => Ok(()),
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
    }
}

/// Writes increasing numbers.
async fn run_writer(address: String, key: Counter, stopped: Arc<AtomicBool>) {
    let mut client = HttpClient::new(&address);
    for number in 1.. {
        if stopped.load(Ordering::Relaxed) {
            return;
        }
        // Eight digits are valid base64 (six bytes), so the number needs no encoding.
        let put = json!({ "key": key.key, "value": format!("{number:08}") }).to_string();
        match client.post("/v3/kv/put", &put).await {
            Ok(reply) if reply.status.is_success() => {
                key.acknowledged.store(number, Ordering::Relaxed);
            }
            _ => sleep(RETRY_DELAY).await,
        }
    }
}

/// Reads continuously, and reports a number that is smaller than the last acknowledged one.
async fn run_reader(
    address: String,
    key: Counter,
    stopped: Arc<AtomicBool>,
    stale: Arc<Mutex<Option<String>>>,
) {
    let mut client = HttpClient::new(&address);
    while !stopped.load(Ordering::Relaxed) {
        let last = key.acknowledged.load(Ordering::Relaxed);
        match key.read(&mut client, "").await {
            Some(found) if found < last => {
                let text = format!("a reader found {} at {found} after {last}", key.key);
                *stale.lock() = Some(text);
                return;
            }
            // Readers pause so that the writers get most of the store's capacity.
            _ => sleep(RETRY_DELAY).await,
        }
    }
}

/// A watcher of all keys. After a disconnection it resumes after the last received event. It checks
/// that no event is missing or duplicated.
pub(crate) struct Watcher {
    last_revision: i64,
    socket: Option<WebSocketStream<TcpStream>>,
}

impl Watcher {
    pub(crate) fn new() -> Watcher {
        Watcher { last_revision: 1, socket: None }
    }

    pub(crate) fn disconnect(&mut self) {
        self.socket = None;
    }

    /// Receives [`EVENTS_BETWEEN_FAULTS`] events, and reconnects as often as necessary.
    pub(crate) async fn receive_events(&mut self, store: &EdgeStore) -> Result<()> {
        let (target, start) = (self.last_revision + EVENTS_BETWEEN_FAULTS, Instant::now());
        while self.last_revision < target {
            ensure!(start.elapsed() < DEADLINE, "no event came after {}", self.last_revision);
            let Some(socket) = &mut self.socket else {
                self.socket = self.connect(store).await.ok();
                continue;
            };
            match timeout(DEADLINE, socket.next()).await.context("the watch is silent")? {
                Some(Ok(text)) if text.is_text() => self.check_events(text.to_text()?)?,
                _ => self.socket = None,
            }
        }
        Ok(())
    }

    async fn connect(&self, store: &EdgeStore) -> Result<WebSocketStream<TcpStream>> {
        let mut socket = open_socket(store, "/v3/watch").await?;
        let create =
            json!({ "key": "AA==", "range_end": "AA==", "start_revision": self.last_revision + 1 });
        socket.send(Message::text(json!({ "create_request": create }).to_string())).await?;
        Ok(socket)
    }

    fn check_events(&mut self, text: &str) -> Result<()> {
        let line: Value = serde_json::from_str(text)?;
        for event in line["result"]["events"].as_array().into_iter().flatten() {
            let revision = event["kv"]["mod_revision"].as_str().unwrap_or("0").parse::<i64>()?;
            ensure!(revision == self.last_revision + 1, "{revision} after {}", self.last_revision);
            self.last_revision = revision;
        }
        Ok(())
    }
}

/// A lease with a key, and the client that renews it.
pub(crate) struct RenewedLease {
    client: HttpClient,
    /// When the last successful renewal was sent.
    renewed_at: Instant,
}

impl RenewedLease {
    const TTL: Duration = Duration::from_secs(3);
    /// `lease` in base64.
    const KEY: &str = "bGVhc2U=";

    pub(crate) async fn grant(store: &EdgeStore) -> Result<RenewedLease> {
        // The lease may legitimately expire before the key is attached.
        eventually_async("a lease with a key", async || {
            let (mut client, renewed_at) = (store.client(), Instant::now());
            let lease = json!({ "TTL": Self::TTL.as_secs(), "ID": 7 }).to_string();
            let reply = client.post("/v3/lease/grant", &lease).await?;
            ensure!(reply.status.is_success(), "{}", reply.text());
            let put = json!({ "key": Self::KEY, "lease": 7 }).to_string();
            let reply = client.post("/v3/kv/put", &put).await?;
            let is_attached = reply.status.is_success();
            ensure!(is_attached || renewed_at.elapsed() >= Self::TTL, "{}", reply.text());
            Ok(is_attached.then_some(RenewedLease { client, renewed_at }))
        })
        .await
    }

    /// Renews the lease, or grants it again if it has expired. Fails if it expired less than a TTL
    /// after the last renewal.
    pub(crate) async fn renew(&mut self, store: &EdgeStore) -> Result<()> {
        let (mut ttl, mut sent_at) = (None, Instant::now());
        eventually_async("a keep-alive response", async || {
            sent_at = Instant::now();
            let Ok(reply) = self.client.post("/v3/lease/keepalive", r#"{"ID":7}"#).await else {
                return Ok(false);
            };
            let response = reply.json();
            ttl = response["result"]["TTL"].as_str().map(str::to_owned);
            Ok(reply.status.is_success() && response["result"]["ID"] == "7")
        })
        .await?;
        if ttl.is_some() {
            self.renewed_at = sent_at;
            return Ok(());
        }
        ensure!(
            self.renewed_at.elapsed() >= Self::TTL,
            "the lease expired early: {}",
            store.log_text()
        );
        *self = RenewedLease::grant(store).await?;
        Ok(())
    }

    /// Waits until the lease expires.
    pub(crate) async fn await_expiry(mut self) -> Result<()> {
        let range = json!({ "key": Self::KEY }).to_string();
        eventually_async("the expiry of the lease", async || {
            let reply = self.client.post("/v3/kv/range", &range).await?;
            Ok(reply.status.is_success() && reply.json()["count"].is_null())
        })
        .await?;
        ensure!(self.renewed_at.elapsed() >= Self::TTL, "the lease expired early");
        Ok(())
    }
}
