//! The caller of a request: the credentials that it sent, and the identity that a member derived
//! from them.

use std::fmt;
use std::sync::Arc;

use super::Login;
use crate::api::coraclepb::Requester;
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

/// A caller whose credentials were checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    Internal,
    /// A client without credentials, or one whose request arrived while authentication was
    /// disabled.
    Anonymous,
    User {
        name: String,
        /// The auth revision at which the name was determined or the token was signed.
        revision: u64,
    },
}

impl Identity {
    /// Converts to the form used in the log and between members; `None` for anonymous callers.
    pub fn to_requester(&self) -> Option<Requester> {
        match self {
            Identity::Internal => Some(Requester { internal: true, ..Requester::default() }),
            Identity::Anonymous => None,
            Identity::User { name, revision } => {
                Some(Requester { user: name.clone(), auth_revision: *revision, internal: false })
            }
        }
    }

    pub fn from_requester(requester: Option<Requester>) -> Identity {
        match requester {
            None => Identity::Anonymous,
            Some(requester) if requester.internal => Identity::Internal,
            Some(requester) => {
                Identity::User { name: requester.user, revision: requester.auth_revision }
            }
        }
    }
}
