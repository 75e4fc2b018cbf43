//! Counts calls by the API version that the client sends in `client-api-version` (W-06).

use std::sync::atomic::{AtomicU64, Ordering};

use coracle_core::sync::RwLock;

/// Maximum number of versions that are counted separately. Clients may send anything, so further
/// versions are counted as unknown.
const MAX_VERSIONS: usize = 64;
/// The version label for clients that send no version.
const UNKNOWN_VERSION: &str = "unknown";

/// The longest version that is counted separately, in bytes.
const MAX_VERSION_BYTES: usize = 64;

/// Whether `version` can be used as a label unchanged.
fn is_valid_label(version: &str) -> bool {
    version.len() <= MAX_VERSION_BYTES && version.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Call counts by client API version and RPC type.
#[derive(Default)]
pub struct ClientVersions {
    versions_seen: RwLock<Vec<VersionCounts>>,
}

#[derive(Default)]
struct VersionCounts {
    version: String,
    unary: AtomicU64,
    stream: AtomicU64,
}

impl VersionCounts {
    fn count(&self, unary: bool) {
        let counter = if unary { &self.unary } else { &self.stream };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl ClientVersions {
    /// Counts a call from a client that sent `version`.
    pub fn count(&self, version: Option<&str>, unary: bool) {
        let version = version.filter(|version| is_valid_label(version)).unwrap_or(UNKNOWN_VERSION);
        // There are few versions, so a linear search costs less than a hash.
        let find = |versions_seen: &[VersionCounts]| {
            let found = versions_seen.iter().find(|requests| requests.version == version);
            found.map(|requests| requests.count(unary)).is_some()
        };
        if find(&self.versions_seen.read()) {
            return;
        }
        let mut versions_seen = self.versions_seen.write();
        if find(&versions_seen) {
            return;
        }
        let version = if versions_seen.len() < MAX_VERSIONS { version } else { UNKNOWN_VERSION };
        if let Some(requests) = versions_seen.iter().find(|requests| requests.version == version) {
            return requests.count(unary);
        }
        let requests = VersionCounts { version: version.to_owned(), ..VersionCounts::default() };
        requests.count(unary);
        versions_seen.push(requests);
    }

    /// All counts as (kind, version, calls), in the order in which versions were first seen.
    pub fn list(&self) -> Vec<(&'static str, String, u64)> {
        let versions_seen = self.versions_seen.read();
        let entry = |requests: &VersionCounts| {
            let count = |kind, counter: &AtomicU64| {
                (kind, requests.version.clone(), counter.load(Ordering::Relaxed))
            };
            [count("unary", &requests.unary), count("stream", &requests.stream)]
        };
        versions_seen.iter().flat_map(entry).filter(|(_, _, count)| *count > 0).collect()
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
        let entry = |kind, version: &str, count| (kind, version.to_owned(), count);
        let expected =
            [entry("unary", "unknown", 1), entry("unary", "3.7", 3), entry("stream", "3.7", 3)];
        assert_eq!(versions.list(), expected);
        for n in 0..1_000 {
            versions.count(Some(&format!("made-up-{n}")), true);
        }
        versions.count(Some("3.7 \u{1}"), true);
        versions.count(Some(&"3".repeat(65)), true);
        let list = versions.list();
        assert_eq!(list.len(), MAX_VERSIONS + 1, "one version in both kinds");
        assert_eq!(list[0].2, 3 + 1_000 - (MAX_VERSIONS as u64 - 2));
    }
}
