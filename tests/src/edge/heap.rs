//! Enforces the isolate's memory limit on the sum of the JavaScript heap, its buffers and the
//! WebAssembly modules' memory. Only workerd's inspector reports the heap size, and only between
//! two steps.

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

use super::LIMIT_EXCEEDED_MESSAGE;
use crate::http::HttpClient;

const ISOLATE_LIMIT_BYTES: u64 = 128_000_000;
/// The memory that `tests/src/edge/js/hosted.js` reserves for JavaScript and does not let modules
/// use.
const RESERVED_BYTES: u64 = 16_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// If the inspector does not respond within this time, the monitor reconnects.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Monitors workerd's memory until the returned guard is dropped. Writes a line to `log` if the
/// total exceeds the limit.
pub(super) fn monitor(inspector: String, store: String, mut log: File) -> Result<Arc<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let guard = Arc::new(());
    let weak_guard = Arc::downgrade(&guard);
    thread::spawn(move || {
        while weak_guard.strong_count() > 0 {
            // Errors are ignored: the inspector is unreachable while the Worker starts and after
            // the process has exited.
            if let Ok(overrun) =
                runtime.block_on(wait_for_limit_exceeded(&inspector, HttpClient::new(&store)))
            {
                let line = format!("{LIMIT_EXCEEDED_MESSAGE}: {overrun}\n");
                return log.write_all(line.as_bytes()).expect("the log is open");
            }
            thread::sleep(POLL_INTERVAL);
        }
    });
    Ok(guard)
}

async fn wait_for_limit_exceeded(address: &str, mut store: HttpClient) -> Result<String> {
    let mut inspector = Inspector::connect(address).await?;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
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
        if heap + modules > ISOLATE_LIMIT_BYTES {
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
            let message = timeout(RESPONSE_TIMEOUT, self.0.next()).await?;
            let message = message.context("workerd has ended")??;
            let mut message: Value = serde_json::from_slice(&message.into_data())?;
            if message["id"] == 1 {
                return Ok(message["result"].take());
            }
        }
    }

    /// The size of all objects and buffers, including garbage but excluding WebAssembly memory.
    async fn heap_bytes(&mut self) -> Result<u64> {
        let usage = self.call("Runtime.getHeapUsage").await?;
        let parts = ["usedSize", "embedderHeapUsedSize", "backingStorageSize"];
        parts.iter().map(|part| usage[part].as_u64().context(*part)).sum()
    }

    /// Forces a garbage collection. workerd does not respond to `HeapProfiler.collectGarbage`, but
    /// stopping a profile triggers a collection.
    async fn collect_garbage(&mut self) -> Result<()> {
        self.call("HeapProfiler.startSampling").await?;
        self.call("HeapProfiler.stopSampling").await.map(drop)
    }
}
