//! A member's action and its cause, stored separately because only administrators see the cause.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Separates the action from the cause. It is part of the wire format and must not be reworded: it
/// is the only marker of a cause in peers' reports and in stored activity histories.
const SEPARATOR: &str = " because ";

/// A description of a member's action and its cause. Serialized as one JSON string.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct EventMessage {
    /// What the member did. Never names a key, user or file.
    pub action: String,
    /// Why the member did it. May contain paths on the server.
    pub cause: Option<String>,
}

impl EventMessage {
    /// Creates a message without a cause.
    pub fn new(action: String) -> EventMessage {
        EventMessage { action, cause: None }
    }

    /// Removes the cause, which a user without the `root` role may not see.
    pub fn redact(&mut self) {
        self.cause = None;
    }
}

impl fmt::Display for EventMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.action)?;
        self.cause.iter().try_for_each(|cause| write!(f, "{SEPARATOR}{cause}"))
    }
}

impl From<String> for EventMessage {
    fn from(encoded: String) -> EventMessage {
        match encoded.split_once(SEPARATOR) {
            Some((action, cause)) => {
                EventMessage { action: action.into(), cause: Some(cause.into()) }
            }
            None => EventMessage::new(encoded),
        }
    }
}

impl From<EventMessage> for String {
    fn from(message: EventMessage) -> String {
        message.to_string()
    }
}
