//! `coracle ctl undo`: saves a plan, and applies it with a second command.
//!
//! The plan has each key's `mod_revision` at the preview. A new plan after an interruption would
//! take the writes of that pause for a part of the accident, so the saved one is applied again.

mod apply;
mod kubernetes;
mod order;
mod plan;
mod preview;

use std::path::Path;

use anyhow::Result;
use coracle_core::error::Code;
use coracle_ctl::client::{Reply, RpcError};
use coracle_ctl::environment::{Environment, Undo};

pub use self::apply::planned_transactions;
pub(super) use self::plan::discard;
use crate::client::rpc_error;

struct Session<'a> {
    environment: &'a dyn Environment,
    undo: Undo<'a>,
    plan: &'a Path,
}

pub(super) async fn run(environment: &dyn Environment, undo: Undo<'_>) -> Result<()> {
    let session = Session { environment, plan: Path::new(undo.parsed.text("plan")), undo };
    if session.undo.parsed.is_on("apply") { session.apply().await } else { session.preview().await }
}

impl Session<'_> {
    /// `--command-timeout` limits each request.
    async fn ask<T>(&self, reply: Reply<'_, T>) -> Result<T, RpcError> {
        let answer =
            tokio::time::timeout(self.undo.parsed.duration("command-timeout"), reply).await;
        answer.map_err(|_| rpc_error(Code::DeadlineExceeded, "context deadline exceeded".into()))?
    }

    fn print(&self, line: &str) {
        self.environment.stdout(format!("{line}\n").as_bytes());
    }
}
