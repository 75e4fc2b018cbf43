//! The thread that performs TLS handshakes with peers.
//!
//! Signing with a private key takes milliseconds, and a peer's name may need a DNS lookup; neither
//! may block Raft on the node's thread. The sockets remain registered with the node's runtime, and
//! only the handshake runs on this thread.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

/// A handle to the handshake thread, which exits when the last clone is dropped.
#[derive(Clone)]
pub struct HandshakeThread {
    runtime: Handle,
    _stop_on_drop: Arc<DropGuard>,
}

impl HandshakeThread {
    pub fn start() -> io::Result<HandshakeThread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let ended = CancellationToken::new();
        let running = Arc::new(ended.clone().drop_guard());
        let run = move || {
            runtime.block_on(ended.cancelled());
            // Do not wait for a hung resolver or disk.
            runtime.shutdown_background();
        };
        thread::Builder::new().name("peer-handshakes".to_owned()).spawn(run)?;
        Ok(HandshakeThread { runtime: handle, _stop_on_drop: running })
    }

    /// Runs `handshake` on the thread. It fails after the timeout `limit`, and is aborted if the
    /// returned future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let task = self.runtime.spawn(async move { timeout(limit, handshake).await });
        AbortOnDropHandle::new(task).await??
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn handshakes_run_on_their_own_thread_with_a_timeout() {
        let handshakes = HandshakeThread::start().unwrap();
        let (soon, late) = (Duration::from_millis(20), Duration::from_secs(3600));
        let elsewhere = async { Ok(thread::current().id()) };
        assert_ne!(handshakes.run(late, elsewhere).await.unwrap(), thread::current().id());
        let silent = handshakes.run(soon, std::future::pending::<io::Result<()>>()).await;
        assert_eq!(silent.unwrap_err().kind(), io::ErrorKind::TimedOut);
        // A CPU-bound handshake blocks other handshakes, but not this thread.
        let (resume, wait) = std::sync::mpsc::channel();
        let busy = async move { Ok(wait.recv().is_ok()) };
        let busy = tokio::spawn({
            let handshakes = handshakes.clone();
            async move { handshakes.run(late, busy).await }
        });
        tokio::time::sleep(Duration::from_millis(1)).await;
        resume.send(()).unwrap();
        assert!(busy.await.unwrap().unwrap());
    }
}
