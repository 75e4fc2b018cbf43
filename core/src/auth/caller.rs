//! The caller of a request, with the credentials that it sent.

use std::fmt;
use std::sync::Arc;

use super::Login;
use crate::audit::Auditor;

/// The sender of a request, whose credentials have not been checked yet.
#[derive(Clone, Debug)]
pub enum Caller {
    /// The cluster itself or its host, for example for health checks and expired leases. It needs
    /// no permissions.
    Internal,
    Client(Credentials),
}

/// The credentials that a client sent. The token must never be logged.
#[derive(Clone, Default)]
pub struct Credentials {
    /// A token from `Authenticate`.
    pub token: Option<String>,
    /// The common name of the client's verified certificate. The host leaves it out if the
    /// certificate is not the client's own, as on a gateway's connection.
    pub common_name: Option<String>,
    /// Receives an audit record for each command that is proposed for this client.
    pub auditor: Option<Arc<dyn Auditor>>,
    /// Takes the place of the token in a call that may outlast it. Only the node sets it.
    pub login: Option<Box<Login>>,
    /// Whether a [fence](crate::standby) lets the call through, as it does a standby's. This grants
    /// no permissions.
    pub passes_fence: bool,
}

impl Caller {
    /// A client without credentials.
    pub fn anonymous() -> Caller {
        Caller::Client(Credentials::default())
    }

    /// A client with a token.
    pub fn with_token(token: impl Into<String>) -> Caller {
        Caller::Client(Credentials { token: Some(token.into()), ..Credentials::default() })
    }

    /// This caller, for a request that an operator needs on a fenced cluster.
    pub(crate) fn passing_fence(&self) -> Caller {
        match self {
            Caller::Internal => Caller::Internal,
            Caller::Client(it) => Caller::Client(Credentials { passes_fence: true, ..it.clone() }),
        }
    }

    pub(crate) fn passes_fence(&self) -> bool {
        !matches!(self, Caller::Client(Credentials { passes_fence: false, .. }))
    }

    pub(crate) fn auditor(&self) -> Option<&Arc<dyn Auditor>> {
        match self {
            Caller::Internal => None,
            Caller::Client(credentials) => credentials.auditor.as_ref(),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |secret: &Option<String>| if secret.is_some() { "given" } else { "none" };
        f.debug_struct("Credentials")
            .field("token", &shown(&self.token))
            .field("common_name", &self.common_name)
            .finish()
    }
}
