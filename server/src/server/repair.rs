//! Runs a [`Repair`] between two starts of the node.

use std::sync::Arc;

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::node::{Repair, StartError};

use super::peer_ports::{PeerPorts, Responder};
use super::{Restart, ServeError};
use crate::platform::Native;
use crate::scheduling::TurnRuntime;
use crate::secrets::Secrets;

const REPAIRING: &str = "fetching this member's data from another member, which needs a majority \
                         without it. If this persists, start the other members";

/// Returns whether it has repaired the cause of `error`.
pub(super) async fn run(error: &StartError, restart: &Restart) -> Result<bool, ServeError> {
    if error.damage().is_none() {
        return Ok(false);
    }
    let Restart { config, disk, journal, .. } = restart.clone();
    let secrets = Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
    let ports = PeerPorts::bind(&config)?;
    let native = Arc::new(Native::new(disk, ports.transport.clone(), secrets, journal));
    let Some(repair) = Repair::after::<TurnRuntime>(error, config.node, native).map(Arc::new)
    else {
        return Ok(false);
    };
    ports.status.set(REPAIRING);
    ports.serve_during(repair.identity(), repair.protocol(), repair.clone(), repair.run()).await
}

impl Responder for Repair {
    fn knows(&self, member: u64) -> bool {
        Repair::knows(self, member)
    }

    fn answer(&self, from: u64, request: PeerRequest) -> PeerResponse {
        Repair::answer(self, from, request)
    }
}
