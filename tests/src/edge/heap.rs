//! Adds JavaScript's heap and buffers to the modules' memory, and enforces the isolate's limit
//! for the sum. Only workerd's inspector tells their size, and only between two steps.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::EXCEEDED;
use crate::http::HttpClient;

const ISOLATE_BYTES: u64 = 128_000_000;
/// What `tests/src/edge/js/hosted.js` keeps free of modules.
const RESERVED_BYTES: u64 = 16_000_000;
const INTERVAL: Duration = Duration::from_millis(25);
/// After this time without an answer, a new connection to the inspector is made.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// Watches workerd until the result is dropped. If the sum passes the limit, writes a line to
/// `log`.
pub(super) fn watch(inspector: String, store: String, mut log: File) -> Result<Arc<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let guard = Arc::new(());
    let is_wanted = Arc::downgrade(&guard);
    thread::spawn(move || {
        while is_wanted.strong_count() > 0 {
            // Fails while the Worker starts, and after the process has ended.
            if let Ok(excess) = runtime.block_on(find_excess(&inspector, HttpClient::new(&store))) {
                let line = format!("{EXCEEDED}: {excess}\n");
                return log.write_all(line.as_bytes()).expect("the log is open");
            }
            thread::sleep(INTERVAL);
        }
    });
    Ok(guard)
}

async fn find_excess(address: &str, mut store: HttpClient) -> Result<String> {
    let mut inspector = Inspector::connect(address).await?;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if inspector.heap_bytes().await? <= RESERVED_BYTES {
            continue;
        }
        inspector.collect_garbage().await?;
        let heap = inspector.heap_bytes().await?;
        if heap <= RESERVED_BYTES {
            continue;
        }
        let modules = store.get("/test/usage/1").await?.json()["memory"].as_u64();
        let modules = modules.context("the memory of the modules")?;
        if heap + modules > ISOLATE_BYTES {
            return Ok(format!("JavaScript has {heap} bytes, and the modules have {modules}"));
        }
    }
}

/// A client for the DevTools protocol.
struct Inspector(WebSocketStream<TcpStream>);

impl Inspector {
    async fn connect(address: &str) -> Result<Inspector> {
        let targets = HttpClient::new(address).get("/json").await?.json();
        let url = targets[0]["webSocketDebuggerUrl"].as_str().context("there is no Worker")?;
        let stream = TcpStream::connect(address).await?;
        Ok(Inspector(tokio_tungstenite::client_async(url, stream).await?.0))
    }

    async fn call(&mut self, method: &str) -> Result<Value> {
        self.0.send(Message::text(json!({ "id": 1, "method": method }).to_string())).await?;
        loop {
            let message = timeout(ANSWER_LIMIT, self.0.next()).await?;
            let message = message.context("workerd has ended")??;
            let mut message: Value = serde_json::from_slice(&message.into_data())?;
            if message["id"] == 1 {
                return Ok(message["result"].take());
            }
        }
    }

    /// Objects and buffers, including garbage. The memory of modules is not among them.
    async fn heap_bytes(&mut self) -> Result<u64> {
        let usage = self.call("Runtime.getHeapUsage").await?;
        let parts = ["usedSize", "embedderHeapUsedSize", "backingStorageSize"];
        parts.iter().map(|part| usage[part].as_u64().context(*part)).sum()
    }

    /// workerd does not answer `HeapProfiler.collectGarbage`, but a profile ends with a collection.
    async fn collect_garbage(&mut self) -> Result<()> {
        self.call("HeapProfiler.startSampling").await?;
        self.call("HeapProfiler.stopSampling").await.map(drop)
    }
}
