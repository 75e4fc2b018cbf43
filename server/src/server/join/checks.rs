//! Checks a running member's join flags on a dedicated thread, as client futures are not `Send`.

use std::sync::Arc;
use std::{io, thread};

use coracle_core::node::Node;
use futures_util::FutureExt;
use tokio::runtime::Builder;

use super::{dry_runs, foreign_urls};
use crate::config::Config;
use crate::console::MemberReporter;

/// Starts the thread that checks the join flags until the member stops.
pub(in crate::server) fn spawn_checks(
    config: &Config,
    member: &Arc<Node>,
    reporter: &Arc<MemberReporter>,
) -> io::Result<()> {
    let Some(join) = config.join.clone() else { return Ok(()) };
    let (config, member, reporter) = (config.clone(), member.clone(), reporter.clone());
    let checked = async move || {
        let checks = futures_util::future::join(
            foreign_urls::check_all(&join, &member, &reporter),
            dry_runs::run_periodically(&config, &join, &member, &reporter),
        );
        tokio::select! {
            _ = checks => {}
            _ = member.stopped() => {}
        }
    };
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(async move { checked().await }.boxed_local()),
        Err(error) => tracing::warn!(%error, "cannot check the flags for joining"),
    };
    thread::Builder::new().name("join-check".to_owned()).spawn(run).map(drop)
}
