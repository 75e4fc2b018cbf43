//! Finds the identity that `member add` gave to a new member, by asking the other members.
//!
//! The answers cannot be linearizable, because the cluster may need the new member for its
//! majority. A member that lags may not know the new member yet, or may still list a removed member
//! with the same peer URLs. So the new member compares the answers of a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::api::coraclepb as pb;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::api::etcdserverpb::Member;
use crate::cluster::{MemberIdentity, Members, Version};
use crate::node::config::NodeConfig;
use crate::node::divergence::REFUSAL;
use crate::node::repair::StartError;
use crate::node::version::OWN_VERSION;
use crate::platform::Runtime;
use crate::platform::{Clock, PeerTarget, Platform};
use crate::protocol;

/// How long a joining member waits for the first answer, and for the answers of a majority.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it waits for the members to apply `member add`, and how long between two rounds.
const JOIN_PATIENCE: Duration = Duration::from_secs(3);
const JOIN_PAUSE: Duration = Duration::from_millis(100);
/// How long it waits for each further answer once a member has answered.
const STRAGGLER_PATIENCE: Duration = Duration::from_secs(1);

/// Returns this member's identity and seeds the member table.
pub(in crate::node) async fn join(
    runtime: Runtime,
    config: &NodeConfig,
    platform: &dyn Platform,
    clock: &Clock,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    let begin = clock.now();
    let mut answers = Answers::default();
    let config = &mut config.clone();
    loop {
        answers.collect(runtime, config, platform).await;
        let waited = clock.since(begin);
        if answers.find_own(config).is_err()
            && let Some(urls) = answers.other_names(config, platform).await
        {
            config.advertise_peer_urls = urls;
        }
        match answers.find_own(config) {
            Ok((table, own)) => {
                // A record with a name is that of the member that this one replaces, or of this
                // member before it lost its data.
                let is_new = own.name.is_empty();
                let is_settled = match answers.are_from_majority(table, own) {
                    true => is_new || waited > JOIN_PATIENCE,
                    false if waited <= JOIN_TIMEOUT => false,
                    // As in etcd, a new member can start while most others are down.
                    false if is_new => true,
                    false => return Err(unconfirmed(own)),
                };
                if is_settled {
                    return adopt(config, table, members);
                }
            }
            Err(refused) if waited > JOIN_PATIENCE => return Err(refused),
            Err(_) => {}
        }
        runtime.sleep(JOIN_PAUSE).await;
    }
}

/// This member's URLs in `--initial-cluster`.
pub(in crate::node) fn listed_urls(config: &NodeConfig) -> Vec<String> {
    config
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name == config.name)
        .map(|(_, url)| url.clone())
        .collect()
}

fn unconfirmed(own: &Member) -> StartError {
    StartError::JoinUnconfirmed(format!(
        "cannot fetch cluster info from peer urls: only a minority of the members responds, and it \
         lists these peer URLs for member {:x}, which has run before and may have been removed. \
         Start this member again when it can reach a majority",
        own.id
    ))
}

/// What the other members have answered so far.
#[derive(Default)]
struct Answers {
    /// The newest table from each peer URL, without the members that any table lists as removed.
    tables: BTreeMap<String, pb::MembersResponse>,
    /// The errors of the last round.
    failures: Vec<String>,
}

impl Answers {
    /// Asks the members of `--initial-cluster`, and those that earlier answers have named.
    async fn collect(&mut self, runtime: Runtime, config: &NodeConfig, platform: &dyn Platform) {
        let given = config.initial_cluster.iter().filter(|(name, _)| *name != config.name);
        let named = self.tables.values().flat_map(|table| &table.members);
        let named = named.flat_map(|member| &member.peer_ur_ls);
        let named = named.filter(|url| !config.advertise_peer_urls.contains(url));
        let urls: BTreeSet<String> = given.map(|(_, url)| url).chain(named).cloned().collect();
        let mut asked: FuturesUnordered<_> = urls
            .into_iter()
            .map(|url| async move { (ask_for_members(platform, &url, JOIN_TIMEOUT).await, url) })
            .collect();
        self.failures.clear();
        let mut patience = JOIN_TIMEOUT + STRAGGLER_PATIENCE;
        while let Ok(Some((answer, url))) = runtime.timeout(patience, asked.next()).await {
            match answer {
                Ok(table) if table.refuses_clients => {
                    self.tables.remove(&url);
                    self.failures.push(format!("{url}: {REFUSAL}"));
                }
                Ok(table) => {
                    self.tables.insert(url, table);
                    patience = STRAGGLER_PATIENCE;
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
    fn find_own(&self, config: &NodeConfig) -> Result<(&pb::MembersResponse, &Member), StartError> {
        let mut unknown = None;
        for table in self.tables.values() {
            match own_record(config, table) {
                Ok(own) => return Ok((table, own)),
                Err(refused) => unknown = Some(refused),
            }
        }
        // One member's refusal explains more than another one's silence.
        Err(unknown.unwrap_or_else(|| {
            StartError::JoinUnconfirmed(format!(
                "cannot fetch cluster info from peer urls: could not retrieve cluster information \
                 from the given URLs ({})",
                self.failures.join("; ")
            ))
        }))
    }

    /// This member's peer URLs as a table has them, if they have other host names than its flags.
    async fn other_names(
        &self,
        config: &NodeConfig,
        platform: &dyn Platform,
    ) -> Option<Vec<String>> {
        let (transport, listed) = (platform.transport(), listed_urls(config));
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

    /// Whether a majority of the table's voters has answered. This member and other unstarted ones
    /// cannot answer and count as if they had: otherwise they could wait for each other.
    fn are_from_majority(&self, table: &pb::MembersResponse, own: &Member) -> bool {
        let voters = || table.members.iter().filter(|member| !member.is_learner);
        let present = voters().filter(|member| {
            member.id == own.id
                || member.name.is_empty()
                || member.peer_ur_ls.iter().any(|url| self.tables.contains_key(url))
        });
        present.count() > voters().count() / 2
    }
}

/// Asks the member at `url` for its member table.
pub(in crate::node) async fn ask_for_members(
    platform: &dyn Platform,
    url: &str,
    patience: Duration,
) -> Result<pb::MembersResponse, String> {
    let target = PeerTarget { id: 0, urls: vec![url.to_owned()], protocol: protocol::OLDEST };
    let request = pb::PeerRequest::of(Request::Members(pb::Members {}));
    match platform.transport().call(target, request, patience).await {
        Ok(pb::PeerResponse { response: Some(Response::Members(answer)), .. }) => Ok(answer),
        Ok(_) => Err("an unexpected response".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Takes the identity that `answer` has for this member, and seeds the member table.
pub(in crate::node) fn adopt(
    config: &NodeConfig,
    answer: &pb::MembersResponse,
    members: &Members,
) -> Result<MemberIdentity, StartError> {
    let own = own_record(config, answer)?;
    members.seed(answer.members.clone(), false);
    Ok(MemberIdentity { member_id: own.id, cluster_id: answer.cluster_id })
}

fn own_record<'a>(
    config: &NodeConfig,
    answer: &'a pb::MembersResponse,
) -> Result<&'a Member, StartError> {
    let mut advertised = config.advertise_peer_urls.clone();
    advertised.sort_unstable();
    let own = answer.members.iter().find(|member| {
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
    if answer.cluster_version.parse().is_ok_and(|version: Version| version > OWN_VERSION) {
        return Err(StartError::Join(format!(
            "incompatible with current running cluster: its version is {}, this member's {}",
            answer.cluster_version,
            OWN_VERSION.full()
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
    fn cl_07_a_member_does_not_join_a_cluster_that_speaks_a_newer_version() {
        let config = NodeConfig::single("new", "http://n:2380");
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).unwrap());
        let members = Members::open(backend).unwrap();
        let own = Member { id: 5, peer_ur_ls: vec!["http://n:2380".into()], ..<_>::default() };
        for (cluster_version, joins) in
            [("", true), ("3.6.0", true), ("3.7.0", true), ("3.8.0", false)]
        {
            let answer = pb::MembersResponse {
                cluster_id: 7,
                members: vec![own.clone()],
                cluster_version: cluster_version.to_owned(),
                ..<_>::default()
            };
            match adopt(&config, &answer, &members) {
                Ok(identity) => {
                    assert!(joins && identity.cluster_id == 7, "{cluster_version}")
                }
                Err(refused) => {
                    let expected = "incompatible with current running cluster";
                    assert!(!joins && refused.to_string().starts_with(expected), "{refused}");
                }
            }
        }
    }
}
