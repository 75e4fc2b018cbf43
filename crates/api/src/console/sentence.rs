//! What a member did and why, with the cause kept apart because only administrators may see it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Part of the format, not wording: releases up to 0.5.0 redact what follows it, also in the
/// reports of newer members, and their reports and stored histories mark a cause only by it.
const SEPARATOR: &str = " because ";

/// In JSON it is one string, which all releases read and write alike.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Sentence {
    /// It names no key, user or file.
    pub action: String,
    /// It may name the server's files.
    pub cause: Option<String>,
}

impl Sentence {
    /// A sentence without a cause.
    pub fn new(action: String) -> Sentence {
        Sentence { action, cause: None }
    }

    /// Removes what a user without the role root may not see.
    pub fn redact(&mut self) {
        self.cause = None;
    }
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.action)?;
        self.cause.iter().try_for_each(|cause| write!(f, "{SEPARATOR}{cause}"))
    }
}

impl From<String> for Sentence {
    fn from(encoded: String) -> Sentence {
        match encoded.split_once(SEPARATOR) {
            Some((action, cause)) => Sentence { action: action.into(), cause: Some(cause.into()) },
            None => Sentence::new(encoded),
        }
    }
}

impl From<Sentence> for String {
    fn from(sentence: Sentence) -> String {
        sentence.to_string()
    }
}
