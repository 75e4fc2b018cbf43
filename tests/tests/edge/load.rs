//! Clients for tests of faults: writers, readers, a watcher and the owner of a lease. Each of them
//! detects errors in its responses.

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

use super::socket;

/// Clients that write.
const WRITERS: usize = 8;
/// Events between two faults.
const EVENTS_BETWEEN: i64 = 60;
/// The pause after a failed request.
const PAUSE: Duration = Duration::from_millis(20);

/// A key whose value is a growing number.
#[derive(Clone)]
struct Counted {
    key: String,
    /// The last acknowledged number.
    acknowledged: Arc<AtomicU64>,
}

impl Counted {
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
    keys: Vec<Counted>,
    ended: Arc<AtomicBool>,
    /// A stale read, if there was one.
    stale: Arc<Mutex<Option<String>>>,
}

impl Load {
    pub(crate) fn start(store: &EdgeStore) -> Load {
        let counted =
            |number| Counted { key: format!("a{number:03}"), acknowledged: Arc::default() };
        let (ended, stale) = Default::default();
        let load = Load {
            address: store.address(),
            keys: (0..WRITERS).map(counted).collect(),
            ended,
            stale,
        };
        for key in &load.keys {
            tokio::spawn(write(load.address.clone(), key.clone(), load.ended.clone()));
            tokio::spawn(read(
                load.address.clone(),
                key.clone(),
                load.ended.clone(),
                load.stale.clone(),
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
            let found = eventually_async("an answer", read).await?;
            ensure!(found >= last, "{} is {found} after {last}", key.key);
        }
        match self.stale.lock().take() {
            Some(stale) => bail!("{stale}"),
            None => Ok(()),
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
    }
}

/// Writes increasing numbers.
async fn write(address: String, key: Counted, ended: Arc<AtomicBool>) {
    let mut client = HttpClient::new(&address);
    for number in 1.. {
        if ended.load(Ordering::Relaxed) {
            return;
        }
        // Eight digits are six bytes in base64.
        let put = json!({ "key": key.key, "value": format!("{number:08}") }).to_string();
        match client.post("/v3/kv/put", &put).await {
            Ok(reply) if reply.status.is_success() => {
                key.acknowledged.store(number, Ordering::Relaxed);
            }
            _ => sleep(PAUSE).await,
        }
    }
}

/// Reads continuously, and reports a number that is smaller than the last acknowledged one.
async fn read(
    address: String,
    key: Counted,
    ended: Arc<AtomicBool>,
    stale: Arc<Mutex<Option<String>>>,
) {
    let mut client = HttpClient::new(&address);
    while !ended.load(Ordering::Relaxed) {
        let last = key.acknowledged.load(Ordering::Relaxed);
        match key.read(&mut client, "").await {
            Some(found) if found < last => {
                let text = format!("a reader found {} at {found} after {last}", key.key);
                *stale.lock() = Some(text);
                return;
            }
            // The pause leaves most of the capacity to the writers.
            _ => sleep(PAUSE).await,
        }
    }
}

/// A watcher for all keys. After a disconnection it continues after the last received event. It
/// checks that no event is missing or repeated.
pub(crate) struct Watcher {
    seen: i64,
    socket: Option<WebSocketStream<TcpStream>>,
}

impl Watcher {
    pub(crate) fn new() -> Watcher {
        Watcher { seen: 1, socket: None }
    }

    /// Disconnects.
    pub(crate) fn leave(&mut self) {
        self.socket = None;
    }

    /// Receives [`EVENTS_BETWEEN`] events, and reconnects as often as necessary.
    pub(crate) async fn read_on(&mut self, store: &EdgeStore) -> Result<()> {
        let (enough, start) = (self.seen + EVENTS_BETWEEN, Instant::now());
        while self.seen < enough {
            ensure!(start.elapsed() < DEADLINE, "no event came after {}", self.seen);
            let Some(socket) = &mut self.socket else {
                self.socket = self.connect(store).await.ok();
                continue;
            };
            match timeout(DEADLINE, socket.next()).await.context("the watch is silent")? {
                Some(Ok(text)) if text.is_text() => self.take(text.to_text()?)?,
                _ => self.socket = None,
            }
        }
        Ok(())
    }

    async fn connect(&self, store: &EdgeStore) -> Result<WebSocketStream<TcpStream>> {
        let mut socket = socket(store, "/v3/watch").await?;
        let create = json!({ "key": "AA==", "range_end": "AA==", "start_revision": self.seen + 1 });
        socket.send(Message::text(json!({ "create_request": create }).to_string())).await?;
        Ok(socket)
    }

    fn take(&mut self, text: &str) -> Result<()> {
        let line: Value = serde_json::from_str(text)?;
        for event in line["result"]["events"].as_array().into_iter().flatten() {
            let revision = event["kv"]["mod_revision"].as_str().unwrap_or("0").parse::<i64>()?;
            ensure!(revision == self.seen + 1, "{revision} after {}", self.seen);
            self.seen = revision;
        }
        Ok(())
    }
}

/// A lease with a key, and the client that renews it.
pub(crate) struct KeptLease {
    client: HttpClient,
    /// The time before the last successful renewal.
    renewed: Instant,
}

impl KeptLease {
    const TTL: Duration = Duration::from_secs(3);
    /// `lease` in base64.
    const KEY: &str = "bGVhc2U=";

    pub(crate) async fn grant(store: &EdgeStore) -> Result<KeptLease> {
        // The lease may rightly expire before the key is attached.
        eventually_async("a lease with a key", async || {
            let (mut client, renewed) = (store.client(), Instant::now());
            let lease = json!({ "TTL": Self::TTL.as_secs(), "ID": 7 }).to_string();
            let reply = client.post("/v3/lease/grant", &lease).await?;
            ensure!(reply.status.is_success(), "{}", reply.text());
            let put = json!({ "key": Self::KEY, "lease": 7 }).to_string();
            let reply = client.post("/v3/kv/put", &put).await?;
            let is_attached = reply.status.is_success();
            ensure!(is_attached || renewed.elapsed() >= Self::TTL, "{}", reply.text());
            Ok(is_attached.then_some(KeptLease { client, renewed }))
        })
        .await
    }

    /// Renews the lease. It may have expired only if the last renewal is too old.
    pub(crate) async fn renew(&mut self, store: &EdgeStore) -> Result<()> {
        let (mut left, mut before) = (None, Instant::now());
        eventually_async("an answer about the lease", async || {
            before = Instant::now();
            let Ok(reply) = self.client.post("/v3/lease/keepalive", r#"{"ID":7}"#).await else {
                return Ok(false);
            };
            let answer = reply.json();
            left = answer["result"]["TTL"].as_str().map(str::to_owned);
            Ok(reply.status.is_success() && answer["result"]["ID"] == "7")
        })
        .await?;
        if left.is_some() {
            self.renewed = before;
            return Ok(());
        }
        ensure!(self.renewed.elapsed() >= Self::TTL, "the lease ended early: {}", store.said());
        *self = KeptLease::grant(store).await?;
        Ok(())
    }

    /// Waits until the lease expires.
    pub(crate) async fn ends(mut self) -> Result<()> {
        let range = json!({ "key": Self::KEY }).to_string();
        eventually_async("the end of the lease", async || {
            let reply = self.client.post("/v3/kv/range", &range).await?;
            Ok(reply.status.is_success() && reply.json()["count"].is_null())
        })
        .await?;
        ensure!(self.renewed.elapsed() >= Self::TTL, "the lease ended early");
        Ok(())
    }
}
