//! Counts calls by the API version that the client sends (`client-api-version`). W-06.

use std::sync::atomic::{AtomicU64, Ordering};

use coracle_core::sync::RwLock;

/// How many versions are counted separately. Clients may send anything, so further versions are
/// ignored.
const MOST: usize = 64;
/// The version of clients that send none.
const UNKNOWN: &str = "unknown";

/// The longest version that is counted separately, in bytes.
const LONGEST: usize = 64;

/// Whether `version` can be used as a label unchanged.
fn is_plain(version: &str) -> bool {
    version.len() <= LONGEST && version.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The numbers of calls by version and kind.
#[derive(Default)]
pub struct ClientVersions {
    known: RwLock<Vec<Requests>>,
}

#[derive(Default)]
struct Requests {
    version: String,
    unary: AtomicU64,
    stream: AtomicU64,
}

impl Requests {
    fn count(&self, unary: bool) {
        let counter = if unary { &self.unary } else { &self.stream };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl ClientVersions {
    /// Counts a call of a client that sent `version`.
    pub fn count(&self, version: Option<&str>, unary: bool) {
        let version = version.filter(|version| is_plain(version)).unwrap_or(UNKNOWN);
        // There are few versions, so a linear search costs less than a hash.
        let find = |known: &[Requests]| {
            let found = known.iter().find(|requests| requests.version == version);
            found.map(|requests| requests.count(unary)).is_some()
        };
        if find(&self.known.read()) {
            return;
        }
        let mut known = self.known.write();
        if find(&known) {
            return;
        }
        let version = if known.len() < MOST { version } else { UNKNOWN };
        if let Some(requests) = known.iter().find(|requests| requests.version == version) {
            return requests.count(unary);
        }
        let requests = Requests { version: version.to_owned(), ..Requests::default() };
        requests.count(unary);
        known.push(requests);
    }

    /// All counts as (kind, version, calls), in the order in which versions were first seen.
    pub fn list(&self) -> Vec<(&'static str, String, u64)> {
        let known = self.known.read();
        let of = |requests: &Requests| {
            let count = |kind, counter: &AtomicU64| {
                (kind, requests.version.clone(), counter.load(Ordering::Relaxed))
            };
            [count("unary", &requests.unary), count("stream", &requests.stream)]
        };
        known.iter().flat_map(of).filter(|(_, _, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn w_06_versions_are_counted_and_bounded() {
        let versions = ClientVersions::default();
        versions.count(None, true);
        for _ in 0..3 {
            versions.count(Some("3.7"), true);
            versions.count(Some("3.7"), false);
        }
        let of = |kind, version: &str, count| (kind, version.to_owned(), count);
        let expected = [of("unary", "unknown", 1), of("unary", "3.7", 3), of("stream", "3.7", 3)];
        assert_eq!(versions.list(), expected);
        for n in 0..1_000 {
            versions.count(Some(&format!("made-up-{n}")), true);
        }
        versions.count(Some("3.7 \u{1}"), true);
        versions.count(Some(&"3".repeat(65)), true);
        let list = versions.list();
        assert_eq!(list.len(), MOST + 1, "one version in both kinds");
        assert_eq!(list[0].2, 3 + 1_000 - (MOST as u64 - 2));
    }
}
