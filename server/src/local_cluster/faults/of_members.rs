//! The faults of members and of the links between them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_api::console::MAX_DELAY_MS;
use coracle_api::etcdserverpb::{MoveLeaderRequest, MoveLeaderResponse};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::of_clients::never_fired;
use super::{Effect, Fault, rejected};
use crate::local_cluster::LocalCluster;
use crate::local_cluster::clients::Path;
use crate::local_cluster::members::Stage;
use crate::local_cluster::network::Cut;
use crate::local_cluster::settle::CHECK_EVERY;

impl LocalCluster {
    pub(super) async fn inject_into_members(&self, fault: Fault) -> Result<Effect> {
        match fault {
            Fault::Crash { member } => self.crash(self.resolve(&member, &[]).await?).await,
            Fault::Restart { member } => self.restart(self.resolve_optional(member).await?).await,
            Fault::Freeze { member } => self.freeze(self.resolve(&member, &[]).await?).await,
            Fault::Isolate { member } => self.isolate(self.resolve(&member, &[]).await?),
            Fault::Partition { groups } => self.partition(&groups).await,
            Fault::Latency { member, ms } => self.delay(self.resolve_optional(member).await?, ms),
            Fault::MoveLeader { member } => {
                let member = member.as_deref().unwrap_or("follower");
                self.move_leader(self.resolve(member, &[]).await?).await
            }
            Fault::Heal { member } => self.heal(self.resolve_optional(member).await?).await,
            _ => unreachable!("`inject` handles the faults of clients"),
        }
    }

    async fn crash(&self, index: usize) -> Result<Effect> {
        self.members[index].crash().await;
        // The relays run on this thread, and now close their listeners.
        sleep(CHECK_EVERY).await;
        Ok(Effect::new(format!("crashed {}", self.names([index])), [index]))
    }

    async fn restart(&self, index: Option<usize>) -> Result<Effect> {
        let down = self.members.iter().filter(|member| member.stage() == Stage::Down);
        let targets = index.map_or_else(|| down.map(|it| it.index).collect(), |index| vec![index]);
        if targets.is_empty() {
            return Err(rejected("no member is down; name the member to restart"));
        }
        for member in targets.iter().map(|index| &self.members[*index]) {
            member.stop().await;
            member.start()?;
        }
        Ok(Effect::new(format!("restarted {}", self.names(targets.clone())), targets))
    }

    async fn freeze(&self, index: usize) -> Result<Effect> {
        let member = &self.members[index];
        member.set_frozen(true).await;
        if !member.is_frozen() {
            return Err(rejected(format!("{} is down; restart it first", member.name)));
        }
        Ok(Effect::new(format!("froze {}", member.name), [index]))
    }

    fn need_peers(&self) -> Result<()> {
        match self.members.len() {
            1 => Err(rejected("a single member has no peers; use `coracle test --members=3`")),
            _ => Ok(()),
        }
    }

    fn isolate(&self, index: usize) -> Result<Effect> {
        self.need_peers()?;
        self.network.change_member(index, |link| link.cut = Some(Cut::Silent));
        Ok(Effect::new(format!("isolated {}", self.names([index])), [index]))
    }

    /// The members that no group names form one more.
    async fn partition(&self, given: &[Vec<String>]) -> Result<Effect> {
        self.need_peers()?;
        let (mut groups, mut named) = (Vec::new(), Vec::new());
        for names in given.iter().filter(|names| !names.is_empty()) {
            let first = named.len();
            for name in names {
                let index = self.resolve(name, &named).await?;
                if named.contains(&index) {
                    return Err(rejected(format!("{} is named twice", self.names([index]))));
                }
                named.push(index);
            }
            groups.push(named[first..].to_vec());
        }
        let rest = Vec::from_iter((0..self.members.len()).filter(|index| !named.contains(index)));
        groups.extend(Some(rest).filter(|rest| !rest.is_empty()));
        if groups.len() < 2 {
            return Err(rejected("a partition needs two sides; name the members of one of them"));
        }
        for group in &groups {
            for other in (0..self.members.len()).filter(|other| !group.contains(other)) {
                for member in group {
                    self.network.change(*member, other, |link| link.cut = Some(Cut::Silent));
                }
            }
        }
        let sides = Vec::from_iter(groups.into_iter().map(|group| self.names(group)));
        Ok(Effect::new(format!("partitioned {}", sides.join(" from ")), named))
    }

    fn delay(&self, index: Option<usize>, ms: u32) -> Result<Effect> {
        if ms > MAX_DELAY_MS {
            return Err(rejected(format!("the latency can be at most {MAX_DELAY_MS} ms")));
        }
        let (targets, delay) = (self.one_or_all(index), Duration::from_millis(ms.into()));
        for &target in &targets {
            self.network.change_member(target, |link| link.delay = delay);
        }
        let relays = self.clients.iter().flat_map(|clients| clients.relays(None, index));
        relays.for_each(|relay| relay.change(|path| path.delay = delay));
        let names = self.names(targets.clone());
        Ok(Effect::new(format!("added {ms} ms to each direction of the links of {names}"), targets))
    }

    fn one_or_all(&self, index: Option<usize>) -> Vec<usize> {
        index.map_or_else(|| (0..self.members.len()).collect(), |index| vec![index])
    }

    async fn move_leader(&self, index: usize) -> Result<Effect> {
        let leader = self.leader().await.map_err(|error| rejected(error.to_string()))?;
        let target = &self.members[index];
        let status = target.status().await.filter(|_| self.are_connected(index, leader.index));
        let status = status.ok_or_else(|| {
            rejected(format!("{} cannot reach the leader; heal it first", target.name))
        })?;
        let request = MoveLeaderRequest { target_id: status.id };
        let moved = leader.call::<MoveLeaderResponse>("MoveLeader", &request).await;
        moved.with_context(|| format!("cannot move the leadership to {}", target.name))?;
        ensure!(self.leader().await?.index == index, "{} has lost the leadership", target.name);
        Ok(Effect::new(format!("moved the leadership to {}", target.name), [index]))
    }

    pub(super) async fn heal(&self, index: Option<usize>) -> Result<Effect> {
        match index {
            Some(index) => self.network.heal_member(index),
            None => self.network.heal(),
        }
        let targets = self.one_or_all(index);
        let members = || targets.iter().map(|index| &self.members[*index]);
        join_all(members().map(|member| member.set_frozen(false))).await;
        members().try_for_each(|member| member.start())?;
        let relays = self.clients.iter().flat_map(|clients| clients.relays(None, index));
        relays.for_each(|relay| relay.change(|path| *path = Path::default()));
        let all = self.clients.iter().filter(|_| index.is_none());
        let unfired = all.flat_map(|clients| clients.traffic.disarm());
        let healed = index.map_or("everything".to_owned(), |index| self.names([index]));
        Ok(Effect {
            warnings: unfired.map(|loss| never_fired(&loss)).collect(),
            ..Effect::new(format!("healed {healed}"), index)
        })
    }

    /// Ends all faults without waiting for the members, as the demo's console does.
    pub(crate) async fn heal_all(&self) -> Result<()> {
        self.heal(None).await.map(drop)
    }
}
