//! Finds the identity that `member add` gave to a new member, by querying the other members.
//!
//! The responses cannot be linearizable, because the cluster may need the new member for its
//! quorum. A lagging member may not know the new member yet, or may still list a removed member
//! with the same peer URLs. So the new member compares the responses of a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::Member;
use crate::cluster::{MemberIdentity, Members, Version};
use crate::node::config::NodeConfig;
use crate::node::divergence::DIVERGENCE_MESSAGE;
use crate::node::repair::StartError;
use crate::node::version::LOCAL_VERSION;
use crate::platform::Runtime;
use crate::platform::{Clock, PeerTarget, Platform};
use crate::protocol;

/// How long a joining member waits for the first response, and for the responses of a majority.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a joining member waits for its peers to apply `member add`, and the pause between
/// retries.
const MEMBER_ADD_TIMEOUT: Duration = Duration::from_secs(3);
const JOIN_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for each further response once one member has responded.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns this member's identity and seeds the member table.
pub(in crate::node) async fn join(
    runtime: Runtime,
    config: &NodeConfig,
    platform: &dyn Platform,
    clock: &Clock,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    let begin = clock.now();
    let mut responses = MemberResponses::default();
    let config = &mut config.clone();
    loop {
        responses.collect(runtime, config, platform).await;
        let waited = clock.since(begin);
        if responses.find_local_member(config).is_err()
            && let Some(urls) = responses.equivalent_urls(config, platform).await
        {
            config.advertise_peer_urls = urls;
        }
        match responses.find_local_member(config) {
            Ok((table, own)) => {
                // A member record that already has a name belongs to the member that this one
                // replaces, or to this member before it lost its data.
                let is_new = own.name.is_empty();
                let is_settled = match responses.has_quorum(table, own) {
                    true => is_new || waited > MEMBER_ADD_TIMEOUT,
                    false if waited <= JOIN_TIMEOUT => false,
                    // As in etcd, a new member can start while most others are down.
                    false if is_new => true,
                    false => return Err(unconfirmed_error(own)),
                };
                if is_settled {
                    return adopt_identity(config, table, members);
                }
            }
            Err(error) if waited > MEMBER_ADD_TIMEOUT => return Err(error),
            Err(_) => {}
        }
        runtime.sleep(JOIN_RETRY_INTERVAL).await;
    }
}

/// This member's URLs in `--initial-cluster`.
pub(in crate::node) fn initial_cluster_urls(config: &NodeConfig) -> Vec<String> {
    config
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name == config.name)
        .map(|(_, url)| url.clone())
        .collect()
}

fn unconfirmed_error(own: &Member) -> StartError {
    StartError::JoinUnconfirmed(format!(
        "cannot fetch cluster info from peer urls: only a minority of the members responds, and it \
         lists these peer URLs for member {:x}, which has run before and may have been removed. \
         Start this member again when it can reach a majority",
        own.id
    ))
}

/// The member tables that the other members have returned so far.
#[derive(Default)]
struct MemberResponses {
    /// The newest table from each peer URL, without the members that any table lists as removed.
    tables: BTreeMap<String, pb::MembersResponse>,
    /// The errors of the last round.
    failures: Vec<String>,
}

impl MemberResponses {
    /// Queries the members in `--initial-cluster`, and those listed in earlier responses.
    async fn collect(&mut self, runtime: Runtime, config: &NodeConfig, platform: &dyn Platform) {
        let given = config.initial_cluster.iter().filter(|(name, _)| *name != config.name);
        let named = self.tables.values().flat_map(|table| &table.members);
        let named = named.flat_map(|member| &member.peer_ur_ls);
        let named = named.filter(|url| !config.advertise_peer_urls.contains(url));
        let urls: BTreeSet<String> = given.map(|(_, url)| url).chain(named).cloned().collect();
        let mut requests: FuturesUnordered<_> =
            urls.into_iter()
                .map(|url| async move {
                    (fetch_members(platform, url.clone(), JOIN_TIMEOUT).await, url)
                })
                .collect();
        self.failures.clear();
        let mut timeout = JOIN_TIMEOUT + STRAGGLER_TIMEOUT;
        while let Ok(Some((reply, url))) = runtime.timeout(timeout, requests.next()).await {
            match reply {
                Ok(table) if table.refuses_clients => {
                    self.tables.remove(&url);
                    self.failures.push(format!("{url}: {DIVERGENCE_MESSAGE}"));
                }
                Ok(table) => {
                    self.tables.insert(url, table);
                    timeout = STRAGGLER_TIMEOUT;
                }
                Err(error) => self.failures.push(format!("{url}: {error}")),
            }
        }
        let removed: BTreeSet<u64> =
            self.tables.values().flat_map(|table| table.removed.iter().copied()).collect();
        for table in self.tables.values_mut() {
            table.members.retain(|member| !removed.contains(&member.id));
        }
    }

    /// A table that lists this member, and the member's record in it.
    fn find_local_member(
        &self,
        config: &NodeConfig,
    ) -> Result<(&pb::MembersResponse, &Member), StartError> {
        let mut unknown = None;
        for table in self.tables.values() {
            match local_record(config, table) {
                Ok(own) => return Ok((table, own)),
                Err(error) => unknown = Some(error),
            }
        }
        // A rejection by one member is more informative than a timeout from another.
        Err(unknown.unwrap_or_else(|| {
            StartError::JoinUnconfirmed(format!(
                "cannot fetch cluster info from peer urls: could not retrieve cluster information \
                 from the given URLs ({})",
                self.failures.join("; ")
            ))
        }))
    }

    /// This member's peer URLs as listed in a member table, if they name the same addresses as its
    /// flags under other host names.
    async fn equivalent_urls(
        &self,
        config: &NodeConfig,
        platform: &dyn Platform,
    ) -> Option<Vec<String>> {
        let (transport, listed) = (platform.transport(), initial_cluster_urls(config));
        let members = self.tables.values().flat_map(|table| &table.members);
        let mut comparisons = FuturesUnordered::new();
        for Member { peer_ur_ls: urls, .. } in
            members.filter(|it| it.name.is_empty() || it.name == config.name)
        {
            for own in [&listed, &config.advertise_peer_urls] {
                let are_same = transport.are_same_urls(own, urls);
                comparisons.push(async move { are_same.await.then(|| urls.clone()) });
            }
        }
        loop {
            if let Some(urls) = comparisons.next().await? {
                return Some(urls);
            }
        }
    }

    /// Whether a majority of the table's voters has responded. This member and other unstarted
    /// members cannot respond, but are counted anyway to avoid a deadlock in which they wait for
    /// each other.
    fn has_quorum(&self, table: &pb::MembersResponse, own: &Member) -> bool {
        let voters = || table.members.iter().filter(|member| !member.is_learner);
        let present = voters().filter(|member| {
            member.id == own.id
                || member.name.is_empty()
                || member.peer_ur_ls.iter().any(|url| self.tables.contains_key(url))
        });
        present.count() > voters().count() / 2
    }
}

/// Fetches the member table from the member at `url`.
pub(in crate::node) async fn fetch_members(
    platform: &dyn Platform,
    url: String,
    timeout: Duration,
) -> Result<pb::MembersResponse, String> {
    let target = PeerTarget { id: 0, urls: vec![url], protocol: protocol::OLDEST };
    let request = pb::PeerRequest::new(Request::Members(pb::Members {}));
    match platform.transport().call(target, request, timeout).await {
        Ok(pb::PeerResponse { response: Some(Response::Members(reply)), .. }) => Ok(reply),
        Ok(_) => Err("an unexpected response".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Adopts the identity that `reply` lists for this member, and seeds the member table.
pub(in crate::node) fn adopt_identity(
    config: &NodeConfig,
    reply: &pb::MembersResponse,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    let own = local_record(config, reply)?;
    members.set_seeds(reply.members.clone(), false);
    Ok(MemberIdentity { member_id: own.id, cluster_id: reply.cluster_id })
}

fn local_record<'a>(
    config: &NodeConfig,
    reply: &'a pb::MembersResponse,
) -> Result<&'a Member, StartError> {
    let mut advertised = config.advertise_peer_urls.clone();
    advertised.sort_unstable();
    let own = reply.members.iter().find(|member| {
        let mut urls = member.peer_ur_ls.clone();
        urls.sort_unstable();
        urls == advertised
    });
    let Some(own) = own else {
        return Err(StartError::JoinUnconfirmed(format!(
            "the cluster has no member with the peer URLs {}: run `coracle ctl member add {} \
             --peer-urls={}` first",
            advertised.join(","),
            config.name,
            advertised.join(",")
        )));
    };
    if !own.name.is_empty() && own.name != config.name {
        return Err(StartError::Join(format!(
            "the member with these peer URLs has already started under the name {}; a member whose \
             data is lost must be removed and added again",
            own.name
        )));
    }
    if reply.cluster_version.parse().is_ok_and(|version: Version| version > LOCAL_VERSION) {
        return Err(StartError::Join(format!(
            "incompatible with current running cluster: its version is {}, this member's {}",
            reply.cluster_version,
            LOCAL_VERSION.to_semver()
        )));
    }
    Ok(own)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backend::{Backend, BackendOptions};
    use crate::platform::MemoryDisk;

    #[test]
    fn cl_07_member_does_not_join_cluster_with_newer_version() {
        let config = NodeConfig::single("new", "http://n:2380");
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let members = Members::open(backend).unwrap();
        let own = Member { id: 5, peer_ur_ls: vec!["http://n:2380".into()], ..<_>::default() };
        for (cluster_version, joins) in
            [("", true), ("3.6.0", true), ("3.7.0", true), ("3.8.0", false)]
        {
            let reply = pb::MembersResponse {
                cluster_id: 7,
                members: vec![own.clone()],
                cluster_version: cluster_version.to_owned(),
                ..<_>::default()
            };
            match adopt_identity(&config, &reply, &members) {
                Ok(identity) => {
                    assert!(joins && identity.cluster_id == 7, "{cluster_version}")
                }
                Err(error) => {
                    let expected = "incompatible with current running cluster";
                    assert!(!joins && error.to_string().starts_with(expected), "{error}");
                }
            }
        }
    }
}
