//! Begins a cluster with the other members of `--initial-cluster`, the founders.
//!
//! Only the founder with the first name decides, and only when all answer that they are empty. Its
//! data directory records the decision. The others follow when they find it running, and get a
//! restored state from it through Raft. So no two members can restore different moments.

use std::time::{Duration, Instant};

use coracle_core::api::coraclepb::{MembersResponse, Newcomer};
use coracle_core::api::etcdserverpb::Member;
use coracle_core::cluster::{bootstrap_members, own_member};
use coracle_core::node::InitialClusterState;
use coracle_net::dial::are_same_urls;

use super::from_backup::{FromBackup, Progress};
use super::neighbours::{Answer, describe};
use super::{LOST_MAJORITY, Obstacle, Place, Search};
use crate::server::waiting::Waiting;

struct Founding<'a> {
    search: &'a Search<'a>,
    /// Ordered by name.
    founders: Vec<Member>,
    own: Member,
    began: Instant,
    backup: Option<FromBackup<'a>>,
}

pub(super) async fn run(search: &Search<'_>) -> Result<Place, String> {
    let node = &search.config.node;
    let founders = bootstrap_members(&node.initial_cluster, &node.initial_cluster_token);
    let own = match founders.iter().find(|member| member.name == node.name) {
        Some(own) if are_same_urls(&own.peer_ur_ls, &node.advertise_peer_urls).await => own.clone(),
        _ => own_member(&founders, &node.name, &node.advertise_peer_urls)?.clone(),
    };
    let backup = search.join.starts_from_backup.then(|| FromBackup::new(search));
    let mut founding = Founding { search, founders, own, began: Instant::now(), backup };
    let mut waiting = Waiting::new("waiting before a new cluster may begin");
    loop {
        match founding.attempt().await {
            Ok(place) => return Ok(place),
            Err(Obstacle::Usual) => waiting.pause_quietly().await,
            Err(Obstacle::Passing(reason)) => waiting.pause(reason).await,
            Err(Obstacle::Final(reason)) => return Err(reason),
        }
    }
}

impl Founding<'_> {
    async fn attempt(&mut self) -> Result<Place, Obstacle> {
        let neighbours = &self.search.neighbours;
        let others = Vec::from_iter(self.founders.iter().filter(|it| **it != self.own).cloned());
        let answers = neighbours.ask_all(&others).await;
        let named = tables(&answers).flat_map(|table| &table.members);
        self.search.learned_urls.replace(named.flat_map(|it| it.client_ur_ls.clone()).collect());
        let running = judge(&neighbours.own.lock(), &self.own, &others, &answers)?;
        if !others.is_empty() {
            neighbours.check_own(&self.own.peer_ur_ls).await?;
        }
        match running {
            Some(table) => self.follow(table).await,
            None if self.decides() => self.begin(answers).await,
            None if self.began.elapsed() < 2 * self.listening_time() => Err(Obstacle::Usual),
            None => Err(Obstacle::Passing(format!(
                "all members are empty, and {} begins the cluster; see its log",
                describe(&self.founders[0])
            ))),
        }
    }

    fn decides(&self) -> bool {
        self.founders[0] == self.own
    }

    fn may_begin_empty(&self) -> bool {
        self.search.config.node.initial_cluster_state == InitialClusterState::New
    }

    /// Within this time, a member that has joined later calls, even if it has no leader.
    fn listening_time(&self) -> Duration {
        let config = self.search.config;
        let is_alone = self.search.join.connection.endpoints.is_empty();
        match is_alone || config.former_peers_wait.is_zero() {
            true => config.former_peers_wait,
            false => config.former_peers_wait + config.node.probe_interval,
        }
    }

    /// Takes this member's place in a cluster that has just begun.
    async fn follow(&mut self, table: &MembersResponse) -> Result<Place, Obstacle> {
        let is_empty_cluster = table.cluster_id == self.search.neighbours.own.lock().founders;
        if self.decides() && !is_empty_cluster {
            return Err(Obstacle::Passing(
                "other members belong to a restored cluster that has no leader yet. If this member \
                 has lost the restored data before they got it, empty their data directories too"
                    .to_owned(),
            ));
        }
        // The running member may have been down since the cluster's first seconds.
        if let Some(backup) = &mut self.backup
            && backup.is_written_by(table.cluster_id).await?
        {
            let text = format!("the backup shows that this cluster has worked. {LOST_MAJORITY}");
            return Err(Obstacle::Passing(text));
        }
        tracing::info!("following the member that has begun the cluster");
        Ok(match is_empty_cluster && self.may_begin_empty() {
            true => Place::Founder,
            false => Place::Listed { table: table.clone(), peer_urls: self.own.peer_ur_ls.clone() },
        })
    }

    async fn begin(&mut self, answers: Vec<Answer>) -> Result<Place, Obstacle> {
        if let Some(hello) = self.search.neighbours.last_caller.recent() {
            return Err(Obstacle::Passing(format!(
                "member {:x} of cluster {:x} has data and calls this member, which joins if --join \
                 leads to a majority of that cluster. {LOST_MAJORITY}",
                hello.from, hello.cluster_id
            )));
        }
        if self.began.elapsed() < self.listening_time() || !self.search.is_cluster_silent.get() {
            return Err(Obstacle::Usual);
        }
        if let Some(backup) = &mut self.backup {
            match backup.advance(&self.founders, &self.own, answers).await? {
                Progress::NoBackup => {}
                // That may have taken long, so the next attempt asks all members again.
                Progress::Staged => return Err(Obstacle::Usual),
                Progress::Restored => return Ok(Place::Restored),
            }
        }
        if !self.may_begin_empty() {
            let text = "all members of --initial-cluster are empty, and \
                        --initial-cluster-state=existing forbids an empty cluster";
            return Err(Obstacle::Passing(text.to_owned()));
        }
        tracing::info!("all members are empty; beginning an empty cluster");
        Ok(Place::Founder)
    }
}

fn tables(answers: &[Answer]) -> impl Iterator<Item = &MembersResponse> {
    answers.iter().filter_map(|answer| match answer {
        Answer::Running(table) => Some(table),
        Answer::Empty(_) | Answer::Silent(_) => None,
    })
}

/// Judges the `answers` of the `others`. Returns `None` if all are empty, or else the table of a
/// cluster that waits for the first start of the member `own`, which has the settings `flags`.
fn judge<'a>(
    flags: &Newcomer,
    own: &Member,
    others: &[Member],
    answers: &'a [Answer],
) -> Result<Option<&'a MembersResponse>, Obstacle> {
    let record =
        |it: &'a MembersResponse| it.members.iter().find(|it| it.peer_ur_ls == own.peer_ur_ls);
    let awaiting = tables(answers).find(|table| record(table).is_some());
    let mut reasons = Vec::new();
    for (member, answer) in others.iter().zip(answers) {
        let reason = match answer {
            Answer::Silent(cause) => format!("has not answered that it is empty ({cause})"),
            Answer::Empty(it) if it.name != member.name => format!("has --name={}", it.name),
            Answer::Empty(it) if it.founders != flags.founders => {
                "has another --initial-cluster or --initial-cluster-token".to_owned()
            }
            Answer::Empty(it) if it.starts_from_backup != flags.starts_from_backup => {
                "differs from this member in --start-from-backup".to_owned()
            }
            Answer::Empty(_) => continue,
            Answer::Running(table) => {
                // A member that has restarted before its first entry has an empty table.
                let is_awaited = record(table).map_or(table.members.is_empty(), |record| {
                    record.client_ur_ls.is_empty() && record.name == own.name
                });
                if is_awaited && awaiting.is_some_and(|it| it.cluster_id == table.cluster_id) {
                    continue;
                }
                return Err(Obstacle::Passing(format!(
                    "{} has data, so this member joins when that cluster has a majority",
                    describe(member)
                )));
            }
        };
        reasons.push(format!("{} {reason}", describe(member)));
    }
    if reasons.is_empty() { Ok(awaiting) } else { Err(Obstacle::Passing(reasons.join("; "))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_founder_starts_only_if_all_answer_and_none_knows_an_earlier_life() {
        let listed = ["a", "b", "c"].map(|name| (name.to_owned(), format!("http://{name}:1")));
        let all = bootstrap_members(&listed, "");
        let flags = |name: &str| Newcomer { name: name.into(), founders: 7, ..<_>::default() };
        let empty = |name| Answer::Empty(flags(name));
        let running = |cluster_id, members: &[Member]| {
            Answer::Running(MembersResponse {
                cluster_id,
                members: members.into(),
                ..<_>::default()
            })
        };
        let silent = || Answer::Silent("refused".to_owned());
        let has_run = [Member { client_ur_ls: vec!["http://c:2".into()], ..all[2].clone() }];
        let restoring = Answer::Empty(Newcomer { starts_from_backup: true, ..flags("b") });
        let other_list = Answer::Empty(Newcomer { founders: 8, ..flags("b") });
        for (case, answers, expected) in [
            ("all are empty", [empty("a"), empty("b")], Some(None)),
            ("one is silent", [empty("a"), silent()], None),
            ("two URLs lead to one process", [empty("a"), empty("a")], None),
            ("only one would restore", [empty("a"), restoring], None),
            ("the lists differ", [empty("a"), other_list], None),
            ("the first has begun", [running(7, &all), empty("b")], Some(Some(7))),
            ("the first may be outdated", [running(7, &all), silent()], None),
            ("the first is outdated", [running(7, &all), running(7, &has_run)], None),
            ("this member was removed", [running(7, &all), running(7, &all[..2])], None),
            ("a follower has restarted", [running(9, &all), running(9, &[])], Some(Some(9))),
            ("only that follower is left", [empty("a"), running(9, &[])], None),
            ("there are two clusters", [running(9, &all), running(7, &all)], None),
        ] {
            let judged = judge(&flags("c"), &all[2], &all[..2], &answers);
            assert_eq!(judged.ok().map(|it| it.map(|it| it.cluster_id)), expected, "{case}");
        }
    }
}
