//! Runs an offline [`Repair`] after the node has failed to start, before the next attempt.

use std::sync::Arc;

use coracle_core::api::coraclepb::{PeerRequest, PeerResponse};
use coracle_core::node::{Repair, StartError};

use super::peer_ports::{PeerPorts, PeerResponder};
use super::{RestartState, ServeError, peer_key};
use crate::platform::NativePlatform;
use crate::scheduling::BatchingRuntime;
use crate::secrets::Secrets;

const REPAIRING_STATUS: &str = "fetching this member's data from another member, which needs a \
                         majority without it. If this persists, start the other members";

/// Repairs the member's files if `error` reports corruption. Returns whether the repair succeeded.
pub(super) async fn repair_if_corrupt(
    error: &StartError,
    restart: &RestartState,
) -> Result<bool, ServeError> {
    if error.corruption().is_none() {
        return Ok(false);
    }
    let RestartState { config, disk, journal, .. } = restart.clone();
    let secrets = Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
    let ports = PeerPorts::bind(&config)?;
    peer_key::load(ports.transport.auth(), &config, &disk.member_directory());
    let native = Arc::new(NativePlatform::new(disk, ports.transport.clone(), secrets, journal));
    let Some(repair) =
        Repair::for_error::<BatchingRuntime>(error, config.node, native).map(Arc::new)
    else {
        return Ok(false);
    };
    ports.status.set(REPAIRING_STATUS);
    ports.serve_during(repair.identity(), repair.protocol(), repair.clone(), repair.run()).await
}

impl PeerResponder for Repair {
    fn is_known_member(&self, member: u64) -> bool {
        Repair::is_known_peer(self, member)
    }

    fn respond(&self, from: u64, request: PeerRequest) -> PeerResponse {
        Repair::handle_peer(self, from, request)
    }
}
