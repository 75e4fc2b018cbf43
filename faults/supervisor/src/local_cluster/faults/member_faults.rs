//! Faults that affect members and the links between them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_api::console::MAX_DELAY_MS;
use coracle_api::etcdserverpb::{MoveLeaderRequest, MoveLeaderResponse};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::client_faults::untriggered_loss_warning;
use super::{Fault, FaultEffect, FaultInjector, rejection_error};
use crate::local_cluster::clients::ClientLink;
use crate::local_cluster::members::MemberStage;
use crate::local_cluster::network::PartitionMode;
use crate::local_cluster::settle::CHECK_INTERVAL;

impl FaultInjector {
    pub(super) async fn inject_member_fault(&self, fault: Fault) -> Result<FaultEffect> {
        match fault {
            Fault::Crash { member } => {
                self.crash(self.cluster.resolve_member(&member, &[]).await?).await
            }
            Fault::Restart { member } => {
                self.restart(self.cluster.resolve_optional(member).await?).await
            }
            Fault::Freeze { member } => {
                self.freeze(self.cluster.resolve_member(&member, &[]).await?).await
            }
            Fault::Isolate { member } => {
                self.isolate(self.cluster.resolve_member(&member, &[]).await?)
            }
            Fault::Partition { groups } => self.partition(&groups).await,
            Fault::LoseQuorum {} => {
                let groups = self.cluster.members.iter().map(|member| vec![member.name.clone()]);
                self.partition(&Vec::from_iter(groups)).await
            }
            Fault::Latency { member, ms } => {
                self.add_latency(self.cluster.resolve_optional(member).await?, ms)
            }
            Fault::MoveLeader { member } => {
                let member = member.as_deref().unwrap_or("follower");
                self.move_leader(self.cluster.resolve_member(member, &[]).await?).await
            }
            Fault::Heal { member } => self.heal(self.cluster.resolve_optional(member).await?).await,
            _ => unreachable!("`inject` handles the faults of clients"),
        }
    }

    async fn crash(&self, index: usize) -> Result<FaultEffect> {
        self.cluster.members[index].crash().await;
        // Yield to the relays, which run on this thread, so that they close their listeners.
        sleep(CHECK_INTERVAL).await;
        Ok(FaultEffect::new(format!("crashed {}", self.cluster.names([index])), [index]))
    }

    async fn restart(&self, index: Option<usize>) -> Result<FaultEffect> {
        let down = self.cluster.members.iter().filter(|member| member.stage() == MemberStage::Down);
        let targets = index.map_or_else(|| down.map(|it| it.index).collect(), |index| vec![index]);
        if targets.is_empty() {
            return Err(rejection_error("no member is down; name the member to restart"));
        }
        for member in targets.iter().map(|index| &self.cluster.members[*index]) {
            member.stop().await;
            member.start()?;
        }
        Ok(FaultEffect::new(format!("restarted {}", self.cluster.names(targets.clone())), targets))
    }

    async fn freeze(&self, index: usize) -> Result<FaultEffect> {
        let member = &self.cluster.members[index];
        member.set_frozen(true).await;
        if !member.is_frozen() {
            return Err(rejection_error(format!("{} is down; restart it first", member.name)));
        }
        Ok(FaultEffect::new(format!("froze {}", member.name), [index]))
    }

    fn require_peers(&self) -> Result<()> {
        let text = "a single member has no peers; use `coracle test --members=3`";
        (self.cluster.members.len() != 1).ok_or_else(|| rejection_error(text))
    }

    fn isolate(&self, index: usize) -> Result<FaultEffect> {
        self.require_peers()?;
        self.cluster
            .network
            .update_member_links(index, |link| link.partition = Some(PartitionMode::Silent));
        Ok(FaultEffect::new(format!("isolated {}", self.cluster.names([index])), [index]))
    }

    /// Partitions the network into the `given` groups. Unlisted members form one more group.
    async fn partition(&self, given: &[Vec<String>]) -> Result<FaultEffect> {
        self.require_peers()?;
        let (mut groups, mut named) = (Vec::new(), Vec::new());
        for names in given.iter().filter(|names| !names.is_empty()) {
            let first = named.len();
            for name in names {
                let index = self.cluster.resolve_member(name, &named).await?;
                if named.contains(&index) {
                    return Err(rejection_error(format!(
                        "{} is named twice",
                        self.cluster.names([index])
                    )));
                }
                named.push(index);
            }
            groups.push(named[first..].to_vec());
        }
        let rest =
            Vec::from_iter((0..self.cluster.members.len()).filter(|index| !named.contains(index)));
        groups.extend(Some(rest).filter(|rest| !rest.is_empty()));
        if groups.len() < 2 {
            return Err(rejection_error(
                "a partition needs two sides; name the members of one of them",
            ));
        }
        for group in &groups {
            for other in (0..self.cluster.members.len()).filter(|other| !group.contains(other)) {
                for member in group {
                    self.cluster.network.update_link(*member, other, |link| {
                        link.partition = Some(PartitionMode::Silent)
                    });
                }
            }
        }
        let sides = Vec::from_iter(groups.into_iter().map(|group| self.cluster.names(group)));
        Ok(FaultEffect::new(format!("partitioned {}", sides.join(" from ")), named))
    }

    fn add_latency(&self, index: Option<usize>, ms: u32) -> Result<FaultEffect> {
        if ms > MAX_DELAY_MS {
            return Err(rejection_error(format!("the latency can be at most {MAX_DELAY_MS} ms")));
        }
        let (targets, delay) = (self.target_indexes(index), Duration::from_millis(ms.into()));
        for &target in &targets {
            self.cluster.network.update_member_links(target, |link| link.delay = delay);
        }
        let relays = self.cluster.clients.iter().flat_map(|clients| clients.relays(None, index));
        relays.for_each(|relay| relay.update_link(|path| path.delay = delay));
        let names = self.cluster.names(targets.clone());
        Ok(FaultEffect::new(
            format!("added {ms} ms to each direction of the links of {names}"),
            targets,
        ))
    }

    fn target_indexes(&self, index: Option<usize>) -> Vec<usize> {
        index.map_or_else(|| (0..self.cluster.members.len()).collect(), |index| vec![index])
    }

    async fn move_leader(&self, index: usize) -> Result<FaultEffect> {
        let leader =
            self.cluster.leader().await.map_err(|error| rejection_error(error.to_string()))?;
        let target = &self.cluster.members[index];
        let status =
            target.status().await.filter(|_| self.cluster.are_connected(index, leader.index));
        let status = status.ok_or_else(|| {
            rejection_error(format!("{} cannot reach the leader; heal it first", target.name))
        })?;
        let request = MoveLeaderRequest { target_id: status.id };
        let moved = leader.call::<MoveLeaderResponse>("MoveLeader", &request).await;
        moved.with_context(|| format!("cannot move the leadership to {}", target.name))?;
        ensure!(
            self.cluster.leader().await?.index == index,
            "{} has lost the leadership",
            target.name
        );
        Ok(FaultEffect::new(format!("moved the leadership to {}", target.name), [index]))
    }

    pub(super) async fn heal(&self, index: Option<usize>) -> Result<FaultEffect> {
        match index {
            Some(index) => self.cluster.network.heal_member(index),
            None => self.cluster.network.heal(),
        }
        let targets = self.target_indexes(index);
        let members = || targets.iter().map(|index| &self.cluster.members[*index]);
        join_all(members().map(|member| member.set_frozen(false))).await;
        members().try_for_each(|member| member.start())?;
        let relays = self.cluster.clients.iter().flat_map(|clients| clients.relays(None, index));
        relays.for_each(|relay| relay.update_link(|path| *path = ClientLink::default()));
        let all = self.cluster.clients.iter().filter(|_| index.is_none());
        let unfired = all.flat_map(|clients| clients.traffic.disarm());
        let healed = index.map_or("everything".to_owned(), |index| self.cluster.names([index]));
        Ok(FaultEffect {
            warnings: unfired.map(|loss| untriggered_loss_warning(&loss)).collect(),
            ..FaultEffect::new(format!("healed {healed}"), index)
        })
    }

    /// Heals all faults without waiting for the cluster to settle. Used by the demo's console.
    pub(crate) async fn heal_all(&self) -> Result<()> {
        self.heal(None).await.map(drop)
    }
}
