//! The caller of a request: the credentials that it sent, and the identity that a member derived
//! from them.

use std::fmt;
use std::sync::Arc;

use crate::api::coraclepb::Asker;
use crate::audit::Auditor;

/// The sender of a request, whose credentials have not been checked yet.
#[derive(Clone, Debug)]
pub enum Caller {
    /// The cluster itself or its host, for example for health checks and expired leases. It needs
    /// no rights.
    Internal,
    Client(Credentials),
}

/// What a client sent to identify itself. The token must not reach a log.
#[derive(Clone, Default)]
pub struct Credentials {
    /// A token from `Authenticate`.
    pub token: Option<String>,
    /// The common name of the client's verified certificate. The host leaves it out if the
    /// certificate is not the client's own, as on a gateway's connection.
    pub common_name: Option<String>,
    /// Is told about the commands that are proposed for this client.
    pub auditor: Option<Arc<dyn Auditor>>,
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
    /// A client without credentials, or one that came while authentication was off.
    Anonymous,
    User {
        name: String,
        /// The auth revision at which the name was determined or the token was signed.
        revision: u64,
    },
}

impl Identity {
    /// The form in the log and between members. It is empty for anonymous callers.
    pub fn to_asker(&self) -> Option<Asker> {
        match self {
            Identity::Internal => Some(Asker { internal: true, ..Asker::default() }),
            Identity::Anonymous => None,
            Identity::User { name, revision } => {
                Some(Asker { user: name.clone(), auth_revision: *revision, internal: false })
            }
        }
    }

    pub fn from_asker(asker: Option<Asker>) -> Identity {
        match asker {
            None => Identity::Anonymous,
            Some(asker) if asker.internal => Identity::Internal,
            Some(asker) => Identity::User { name: asker.user, revision: asker.auth_revision },
        }
    }
}
