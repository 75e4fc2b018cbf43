//! The native host's part of authentication: bcrypt and signed tokens.

mod jwt;
mod passwords;

use std::sync::Arc;

use coracle_core::platform::TokenSigner;

pub(crate) use self::passwords::BcryptThreads;
use crate::config::{AuthConfig, TokenConfig};

/// Hashing of passwords, and signing of tokens.
pub(crate) struct Secrets {
    pub(crate) passwords: Arc<BcryptThreads>,
    /// The JWT signer; `None` with simple tokens, which are stored on the members instead.
    pub(crate) signer: Option<Arc<dyn TokenSigner>>,
}

impl Secrets {
    /// Reads the keys that `config` names. The error is a message for the operator.
    pub(crate) fn new(config: &AuthConfig) -> Result<Secrets, String> {
        let signer: Option<Arc<dyn TokenSigner>> = match &config.token {
            TokenConfig::Simple => None,
            TokenConfig::Jwt(options) => Some(Arc::new(jwt::JwtSigner::from_config(options)?)),
        };
        Ok(Secrets { passwords: Arc::new(BcryptThreads::new(config.bcrypt_cost)), signer })
    }
}
