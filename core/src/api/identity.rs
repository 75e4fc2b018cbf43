//! The identity on whose behalf a request runs, as the log and the audit records name it.

use super::coraclepb::Requester;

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
