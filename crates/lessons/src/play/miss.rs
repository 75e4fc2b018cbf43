//! Why a condition does not hold.

/// The maximum number of characters of a key, a value or an error in a sentence.
const SHOWN_CHARACTERS: usize = 48;

/// The variants are ordered by how much they tell the learner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Miss {
    /// The goal's own words say best what is missing.
    Goal,
    /// A sentence about the state of the cluster.
    State(String),
    /// A sentence about a request of the kind that the condition wants.
    Request(String),
    /// The nodes have not answered yet.
    Unknown,
}

pub(super) type Check<T = ()> = Result<T, Miss>;

/// Fails with a sentence about a request unless `is_so`.
pub(super) fn need(is_so: bool, sentence: impl FnOnce() -> String) -> Check {
    if is_so { Ok(()) } else { Err(Miss::Request(sentence())) }
}

/// The first success, or else the miss that tells most; of equal ones, the first.
pub(super) fn first<T>(checks: impl IntoIterator<Item = Check<T>>) -> Check<T> {
    let mut best = Miss::Goal;
    for check in checks {
        match check {
            Ok(found) => return Ok(found),
            Err(miss) if std::mem::discriminant(&miss) == std::mem::discriminant(&best) => {}
            Err(miss) => best = best.max(miss),
        }
    }
    Err(best)
}

/// A key or a value as a part of a sentence.
pub(super) fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None if text.is_empty() => "\"\"".to_owned(),
        None => text.into_owned(),
    }
}

/// A number with its noun, such as `2 keys`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    match count {
        0 => format!("no {noun}"),
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}
