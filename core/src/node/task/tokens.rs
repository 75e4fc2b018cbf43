//! The expiry of simple tokens.

use std::sync::Arc;
use std::time::Duration;

use crate::auth::AuthStore;
use crate::node::config::NodeConfig;
use crate::node::handles::Handles;
use crate::platform::{Clock, Runtime};

/// How often unused simple tokens are removed.
const TOKEN_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Removes expired simple tokens. Each member does this independently.
pub(in crate::node) struct TokenExpirer {
    auth: Arc<AuthStore>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
}

impl TokenExpirer {
    pub(in crate::node) fn new(handles: &Handles) -> Arc<Self> {
        Arc::new(TokenExpirer {
            auth: handles.state.auth.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
        })
    }

    /// Removes tokens that were not used for `--auth-token-ttl`.
    pub(in crate::node) async fn run(self: Arc<Self>) {
        loop {
            self.runtime.sleep(TOKEN_SWEEP_INTERVAL).await;
            self.auth.tokens.tick(self.clock.now(), self.config.auth_token_ttl);
        }
    }
}
