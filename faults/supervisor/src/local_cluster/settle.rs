//! Finds the leader, and waits until the members have reacted to a fault.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use coracle_api::etcdserverpb::{
    MemberListRequest, MemberListResponse, RangeRequest, RangeResponse,
};
use coracle_core::error::Error;
use coracle_server::supervised::MemberStatus;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep};

use super::LocalCluster;
use super::members::{Member, MemberStage};

/// Timeout for the cluster to settle. An election usually takes one or two seconds.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a fault that needs a leader waits for an election, if one is possible.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(4);
/// The highest link delay at which elections are expected to succeed.
const MAX_ELECTION_LINK_DELAY: Duration = Duration::from_millis(400);
/// How long the first campaign may take before it is retried.
const CAMPAIGN_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The status of each member by index; `None` for a member that does not respond.
pub(crate) struct ClusterView(pub(crate) Vec<Option<MemberStatus>>);

impl ClusterView {
    fn responding(&self) -> impl Iterator<Item = (usize, &MemberStatus)> {
        self.0.iter().enumerate().filter_map(|(index, status)| Some((index, status.as_ref()?)))
    }

    /// The member that reports itself as the leader in the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leaders = self.responding().filter(|(_, status)| status.leader == Some(status.id));
        leaders.max_by_key(|(_, status)| status.term).map(|(index, _)| index)
    }

    /// Whether the members in `group` are a majority of the voters, which a test may have changed.
    fn is_majority(&self, group: impl Fn(usize) -> bool) -> bool {
        let newest = self.responding().max_by_key(|(_, status)| status.applied);
        let voters = newest.map_or(&[][..], |(_, status)| &status.voters);
        let members =
            self.responding().filter(|(index, it)| group(*index) && voters.contains(&it.id));
        members.count() > voters.len() / 2
    }
}

impl LocalCluster {
    pub(crate) async fn view(&self) -> ClusterView {
        ClusterView(join_all(self.members.iter().map(Member::status)).await)
    }

    pub(crate) fn are_connected(&self, one: usize, other: usize) -> bool {
        self.members[one].is_up()
            && self.members[other].is_up()
            && self.network.link(one, other).partition.is_none()
    }

    /// Whether two members are connected by a link that is fast enough for an election.
    fn have_fast_link(&self, one: usize, other: usize) -> bool {
        self.are_connected(one, other)
            && self.network.link(one, other).delay <= MAX_ELECTION_LINK_DELAY
    }

    /// The leader, or `None` if it can no longer reach a quorum, even if it has not yet stepped
    /// down.
    pub(crate) fn leader_with_quorum(&self, view: &ClusterView) -> Option<usize> {
        view.leader().filter(|leader| view.is_majority(|other| self.are_connected(*leader, other)))
    }

    fn can_elect(&self, view: &ClusterView) -> bool {
        view.responding()
            .any(|(index, _)| view.is_majority(|other| self.have_fast_link(index, other)))
    }

    /// The leader. Waits for an election if one is possible.
    pub(crate) async fn leader(&self) -> Result<&Member> {
        let began = Instant::now();
        loop {
            let view = self.view().await;
            if let Some(leader) = self.leader_with_quorum(&view) {
                return Ok(&self.members[leader]);
            }
            let is_starting =
                self.members.iter().any(|member| member.stage() == MemberStage::Starting);
            if !(is_starting || self.can_elect(&view)) || began.elapsed() > LEADER_TIMEOUT {
                bail!("the cluster has no leader; run `coracle fault heal` to restore its quorum");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until a majority serves under one leader and has caught up, and the other members know
    /// that they have no leader. Members with slow links are not awaited.
    pub(crate) async fn settle(&self) -> Result<()> {
        let began = Instant::now();
        while let Some(obstacle) = self.unsettled_reason().await {
            self.members.iter().try_for_each(Member::check_alive)?;
            if began.elapsed() > SETTLE_TIMEOUT {
                bail!("the cluster has not settled in {} s: {obstacle}", SETTLE_TIMEOUT.as_secs());
            }
            sleep(CHECK_INTERVAL).await;
        }
        self.members.iter().try_for_each(Member::check_alive)
    }

    /// The condition that [`Self::settle`] is still waiting for, if any.
    async fn unsettled_reason(&self) -> Option<String> {
        let view = self.view().await;
        for member in self.members.iter().filter(|member| member.is_up()) {
            if member.stage() != MemberStage::Serving || view.0[member.index].is_none() {
                return Some(format!("{} does not serve yet", member.name));
            }
        }
        if self.clients.as_ref().is_some_and(|clients| !clients.listeners_in_sync(&self.members)) {
            return Some("another program uses one of its ports".to_owned());
        }
        let leader = self.leader_with_quorum(&view);
        if leader.is_none() && self.can_elect(&view) {
            return Some("no leader was elected".to_owned());
        }
        let is_slow = |index| {
            let mut others = 0..self.members.len();
            others
                .any(|other| self.are_connected(index, other) && !self.have_fast_link(index, other))
        };
        let is_fast = |index| leader.is_some_and(|leader| self.have_fast_link(index, leader));
        for (index, status) in view.responding().filter(|it| is_fast(it.0) || !is_slow(it.0)) {
            let reached = leader.filter(|leader| self.are_connected(index, *leader));
            let expected = reached.and_then(|leader| Some(view.0[leader].as_ref()?.id));
            if status.leader != expected || (expected.is_none() && status.admits_calls) {
                return Some(format!("{} follows a former leader", self.members[index].name));
            }
        }
        let leader = leader.filter(|_| view.is_majority(is_fast))?;
        self.catch_up(leader).await.err().map(|error| error.message().to_owned())
    }

    /// Waits until the members with a fast link to the leader have applied all committed writes.
    pub(super) async fn catch_up(&self, leader: usize) -> Result<(), Error> {
        let read = RangeRequest { key: "-".into(), count_only: true, ..RangeRequest::default() };
        let connected = self.members.iter().filter(|it| self.have_fast_link(it.index, leader));
        let reads = connected.map(|member| member.call::<RangeResponse>("Range", &read));
        try_join_all(reads).await.map(drop)
    }

    /// Starts the members of a new cluster, and makes the first member campaign without waiting for
    /// an election timeout.
    pub(crate) async fn bootstrap(&self) -> Result<()> {
        self.start_members()?;
        let began = Instant::now();
        let mut next_campaign = began;
        while began.elapsed() < SETTLE_TIMEOUT {
            self.members.iter().try_for_each(Member::check_alive)?;
            if self.members.iter().all(|member| member.stage() >= MemberStage::Started) {
                if self.view().await.leader().is_some() {
                    break;
                }
                if Instant::now() >= next_campaign {
                    // Ignore the error: the next iteration detects a member that has exited.
                    _ = self.members[0].campaign().await;
                    // Later campaigns get more time, because the machine may be busy.
                    next_campaign = Instant::now() + CAMPAIGN_RETRY_DELAY.max(began.elapsed() / 2);
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
        self.settle().await?;
        // A client that takes its endpoints from the member list must find all of them.
        let settled = Instant::now();
        while !self.lists_all_client_urls().await {
            ensure!(settled.elapsed() < SETTLE_TIMEOUT, "a member has not published its URLs");
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    async fn lists_all_client_urls(&self) -> bool {
        let request = MemberListRequest::default();
        let lists =
            self.members.iter().map(|it| it.call::<MemberListResponse>("MemberList", &request));
        try_join_all(lists).await.is_ok_and(|lists| {
            lists.iter().flat_map(|list| &list.members).all(|it| !it.client_ur_ls.is_empty())
        })
    }
}
