//! Extracts a client's unverified credentials from its call.

use coracle_api::standby::STANDBY_METADATA;
use coracle_core::auth::{Caller, Credentials};

use super::call::Call;

/// The client's credentials. On a call from a gRPC gateway the certificate is ignored, because it
/// identifies the gateway rather than the client.
pub(crate) fn credentials(call: &Call) -> Caller {
    let gateway = call.metadata("grpcgateway-accept").is_some();
    let common_name = call.client_common_name().filter(|_| !gateway).map(str::to_owned);
    let token = token(call).map(str::to_owned);
    let (auditor, passes_fence) = (call.auditor(), is_from_standby(call));
    Caller::Client(Credentials { token, common_name, auditor, login: None, passes_fence })
}

pub(crate) fn is_from_standby(call: &Call) -> bool {
    call.metadata_bytes(STANDBY_METADATA).is_some()
}

/// The token of a call: `token`, or `authorization` with or without `Bearer` (W-06).
pub(super) fn token(call: &Call) -> Option<&str> {
    let given = call.metadata("token").or_else(|| call.metadata("authorization"))?;
    Some(given.strip_prefix("Bearer ").unwrap_or(given))
}
