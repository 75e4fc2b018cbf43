//! Computes member and cluster IDs as etcd does: from prefixes of SHA-1 hashes. CL-02.

use std::collections::BTreeMap;

use sha1::{Digest, Sha1};

use crate::api::etcdserverpb::Member;

/// Computes a member's ID. For initial members it is derived from the sorted peer URLs and the
/// cluster token; for later ones, from the URLs and the time when they were added, in Unix seconds.
pub fn member_id(peer_urls: &[String], token: &str, added_unix_seconds: Option<u64>) -> u64 {
    let mut urls: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    urls.sort_unstable();
    let mut text = urls.concat();
    text.push_str(token);
    if let Some(seconds) = added_unix_seconds {
        text.push_str(&seconds.to_string());
    }
    sha1_prefix(text.as_bytes())
}

/// Computes a cluster's ID from the sorted IDs of its initial members.
pub fn cluster_id(members: &[Member]) -> u64 {
    let mut ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    ids.sort_unstable();
    let bytes: Vec<u8> = ids.iter().flat_map(|id| id.to_be_bytes()).collect();
    sha1_prefix(&bytes)
}

/// The ID of a cluster that was restored from data with this `checksum`. It differs from the ID of
/// the former cluster with the same members, so the two reject each other's connections.
pub(crate) fn restored_cluster_id(members: &[Member], checksum: u64) -> u64 {
    sha1_prefix(&[cluster_id(members).to_be_bytes(), checksum.to_be_bytes()].concat())
}

/// The members in `--initial-cluster` with their IDs, ordered by name.
pub fn bootstrap_members(initial_cluster: &[(String, String)], token: &str) -> Vec<Member> {
    let mut urls_by_name: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, url) in initial_cluster {
        urls_by_name.entry(name).or_default().push(url.clone());
    }
    urls_by_name
        .into_iter()
        .map(|(name, mut urls)| {
            urls.sort_unstable();
            Member {
                id: member_id(&urls, token, None),
                name: name.to_owned(),
                peer_ur_ls: urls,
                client_ur_ls: Vec::new(),
                is_learner: false,
            }
        })
        .collect()
}

fn sha1_prefix(bytes: &[u8]) -> u64 {
    let digest = Sha1::digest(bytes);
    digest.iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte))
}

/// The ID and Raft position of the cluster that an imported member continues. They are preserved
/// because clients may remember them.
#[derive(Clone, Copy)]
pub struct Predecessor {
    pub cluster_id: u64,
    /// The highest term that the member has known.
    pub term: u64,
    /// The last entry that the database contains, and its term.
    pub index: u64,
    pub index_term: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The IDs that etcd prints for its default one-member cluster.
    #[test]
    fn cl_02_default_cluster_has_etcds_identifiers() {
        let initial = [("default".to_owned(), "http://localhost:2380".to_owned())];
        let members = bootstrap_members(&initial, "etcd-cluster");
        assert_eq!(members[0].id, 0x8e9e_05c5_2164_694d);
        assert_eq!(cluster_id(&members), 0xcdf8_1819_4e3a_8c32);
    }
}
