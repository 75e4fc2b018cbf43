//! `coracle ctl undo`: saves a plan, and applies it with a second command.
//!
//! The plan stores each key's `mod_revision` at the time of the preview. After an interruption, the
//! saved plan is reapplied, because a new plan would also revert the legitimate writes made in the
//! meantime.

mod apply;
mod kubernetes;
mod order;
mod plan;
mod preview;

use std::path::Path;

use anyhow::Result;
use coracle_core::error::Code;
use coracle_ctl::client::{Reply, RpcError};
use coracle_ctl::environment::{Environment, UndoArgs};

pub use self::apply::planned_transactions;
pub(super) use self::plan::discard;
use crate::client::rpc_error;

struct UndoSession<'a> {
    environment: &'a dyn Environment,
    undo: UndoArgs<'a>,
    plan: &'a Path,
}

pub(super) async fn run(environment: &dyn Environment, undo: UndoArgs<'_>) -> Result<()> {
    let session = UndoSession { environment, plan: Path::new(undo.parsed.text("plan")), undo };
    if session.undo.parsed.is_enabled("apply") {
        session.apply().await
    } else {
        session.preview().await
    }
}

impl UndoSession<'_> {
    /// Awaits a reply for at most `--command-timeout`.
    async fn with_timeout<T>(&self, reply: Reply<'_, T>) -> Result<T, RpcError> {
        let response =
            tokio::time::timeout(self.undo.parsed.duration("command-timeout"), reply).await;
        response
            .map_err(|_| rpc_error(Code::DeadlineExceeded, "context deadline exceeded".into()))?
    }

    fn print(&self, line: &str) {
        self.environment.stdout(format!("{line}\n").as_bytes());
    }
}
