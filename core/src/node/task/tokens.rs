//! The expiry of simple tokens.

use std::time::Duration;

use crate::node::Node;

/// How often unused simple tokens are removed.
const TOKEN_TICK: Duration = Duration::from_secs(1);

impl Node {
    /// Removes tokens that were not used for `--auth-token-ttl`.
    pub(in crate::node) async fn expire_tokens(&self) {
        loop {
            self.runtime.sleep(TOKEN_TICK).await;
            self.state.auth.tokens.tick(self.clock.now(), self.config.auth_token_ttl);
        }
    }
}
