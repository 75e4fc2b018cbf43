//! The subcommands of `coracle fault`. Each returns once its fault has taken effect.

mod client_faults;
mod member_faults;
mod program_faults;
mod reset;

use std::time::Duration;

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

pub(crate) use self::client_faults::MAX_LEASE_TTL;
use super::LocalCluster;
use super::members::MemberStage;

/// How long a fault waits for the previous fault to finish, which may involve waiting for a
/// 60-second lease to expire.
const FAULT_LOCK_TIMEOUT: Duration = Duration::from_secs(100);

/// A fault to inject. A member is identified by its name, by an endpoint, or as `leader` or
/// `follower`. Copies of the tested program are numbered from 1. If no member or copy is given, the
/// fault applies to all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Fault {
    Crash {
        member: String,
    },
    Restart {
        member: Option<String>,
    },
    Freeze {
        member: String,
    },
    Isolate {
        member: String,
    },
    Partition {
        groups: Vec<Vec<String>>,
    },
    Latency {
        member: Option<String>,
        ms: u32,
    },
    MoveLeader {
        member: Option<String>,
    },
    Heal {
        member: Option<String>,
    },
    Disconnect {
        member: Option<String>,
        copy: Option<usize>,
    },
    CutOff {
        member: Option<String>,
        copy: Option<usize>,
    },
    LoseResponse {
        prefix: Option<String>,
        copy: Option<usize>,
    },
    /// `lease` is an ID in hexadecimal.
    ExpireLease {
        prefix: Option<String>,
        lease: Option<String>,
        copy: Option<usize>,
    },
    Compact {
        copy: Option<usize>,
    },
    ExpireTokens {},
    /// Without `copy`, these apply to the copy with the oldest leased key.
    PauseHolder {
        copy: Option<usize>,
    },
    KillCopy {
        copy: Option<usize>,
    },
    LoseQuorum {},
    Reset {},
    Status {},
    Findings {},
}

impl Fault {
    /// The fault's name in the command line and the HTTP API.
    pub(crate) fn verb(&self) -> String {
        let tagged = serde_json::json!(self);
        tagged.as_object().and_then(|it| it.keys().next().cloned()).unwrap_or_default()
    }
}

/// Whether a member fault also waits until the other members have reacted to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitMode {
    UntilSettled,
    UntilInjected,
}

/// The fault request is invalid, or not possible in the cluster's current state. Nothing was
/// changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct FaultRejected(pub(crate) String);

pub(super) fn rejection_error(text: impl Into<String>) -> anyhow::Error {
    FaultRejected(text.into()).into()
}

/// The effect of an injected fault.
#[derive(Default)]
struct FaultEffect {
    message: String,
    /// The indexes of the members that the fault targeted.
    targets: Vec<usize>,
    warnings: Vec<String>,
}

impl FaultEffect {
    fn new(message: String, targets: impl IntoIterator<Item = usize>) -> FaultEffect {
        FaultEffect { message, targets: targets.into_iter().collect(), warnings: Vec::new() }
    }
}

/// The response to a fault request: the fault's effect, and the resulting cluster state.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FaultOutcome {
    pub(crate) message: String,
    pub(crate) targets: Vec<String>,
    pub(crate) leader: Option<String>,
    pub(crate) members: Vec<MemberState>,
    pub(crate) warnings: Vec<String>,
    /// The JSON report, in response to `findings`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) report: Option<serde_json::Value>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MemberState {
    pub(crate) name: String,
    /// The member's endpoint, as the first copy of the program sees it.
    pub(crate) endpoint: String,
    pub(crate) state: MemberCondition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MemberCondition {
    Running,
    /// The member reaches some of its peers, but no leader.
    Partitioned,
    Isolated,
    Frozen,
    Down,
}

impl MemberCondition {
    pub(crate) fn name(self) -> &'static str {
        match self {
            MemberCondition::Running => "running",
            MemberCondition::Partitioned => "partitioned",
            MemberCondition::Isolated => "isolated",
            MemberCondition::Frozen => "frozen",
            MemberCondition::Down => "down",
        }
    }
}

impl LocalCluster {
    /// Injects `fault`, and returns once it has taken effect. Must run on the supervisor's thread.
    pub(crate) async fn inject(&self, fault: Fault, wait: WaitMode) -> Result<FaultOutcome> {
        if fault == (Fault::Status {}) {
            return Ok(self.outcome(self.status().await).await);
        }
        if fault == (Fault::Findings {}) {
            let report = self.scripted_report().await?;
            let effect = FaultEffect::new(report.terminal(None).trim().to_owned(), []);
            let report = Some(serde_json::to_value(&report)?);
            return Ok(FaultOutcome { report, ..self.outcome(effect).await });
        }
        let acquire = async {
            timeout(FAULT_LOCK_TIMEOUT, self.fault_lock.lock()).await.map_err(|_| {
                rejection_error(
                    "an earlier fault has not taken effect yet; wait for it, or run `heal`",
                )
            })
        };
        let _guard = if matches!(fault, Fault::Heal { member: None } | Fault::Reset {}) {
            self.interrupt.notify_waiters();
            acquire.await?
        } else {
            self.run_interruptible(acquire).await?
        };
        // Discard earlier exits: another program may have killed a member, which must not fail this
        // fault.
        self.members.iter().for_each(|member| _ = member.take_unexpected_exit());
        let script = self.record_scripted_fault(&fault);
        let effect = match fault {
            Fault::ExpireTokens {} => self.expire_tokens().await?,
            Fault::PauseHolder { copy } => self.run_interruptible(self.pause_holder(copy)).await?,
            Fault::KillCopy { copy } => self.kill_copy(copy).await?,
            Fault::Disconnect { member, copy } => self.disconnect(member, copy).await?,
            Fault::CutOff { member, copy } => self.isolate_clients(member, copy).await?,
            Fault::LoseResponse { prefix, copy } => self.lose_response(prefix, copy)?,
            Fault::ExpireLease { prefix, lease, copy } => {
                self.run_interruptible(self.expire_lease(prefix, lease, copy)).await?
            }
            Fault::Compact { copy } => self.compact(copy).await?,
            Fault::Reset {} => self.reset().await?,
            fault => {
                let effect = self.inject_member_fault(fault).await?;
                if wait == WaitMode::UntilSettled {
                    self.run_interruptible(self.settle()).await?;
                }
                effect
            }
        };
        self.record_scripted_effect(script, &effect.targets).await;
        Ok(self.outcome(effect).await)
    }

    async fn run_interruptible<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.interrupt.notified() => {
                Err(anyhow!("`heal` or `reset` has ended the fault before it took effect"))
            }
            result = work => result,
        }
    }

    async fn status(&self) -> FaultEffect {
        let leader = self.leader_with_quorum(&self.view().await);
        let conditions = self.members.iter().map(|member| {
            format!("{} is {}", member.name, self.condition(member.index, leader).name())
        });
        let armed = self.clients.iter().flat_map(|clients| clients.traffic.armed_losses());
        FaultEffect {
            warnings: armed.map(|loss| client_faults::untriggered_loss_warning(&loss)).collect(),
            ..FaultEffect::new(Vec::from_iter(conditions).join(", "), [])
        }
    }

    pub(crate) fn condition(&self, index: usize, leader: Option<usize>) -> MemberCondition {
        let others = self.members.len() - 1;
        let cut = (0..=others).filter(|other| self.network.link(index, *other).partition.is_some());
        match cut.count() {
            _ if self.members[index].stage() == MemberStage::Down => MemberCondition::Down,
            _ if self.members[index].is_frozen() => MemberCondition::Frozen,
            0 => MemberCondition::Running,
            count if count == others => MemberCondition::Isolated,
            _ if leader.is_some_and(|it| self.are_connected(index, it)) => MemberCondition::Running,
            _ => MemberCondition::Partitioned,
        }
    }

    /// A member's endpoint for the first copy of the program, or its direct endpoint in the demo.
    fn endpoint(&self, index: usize) -> String {
        let relay = self.clients.iter().flat_map(|it| it.relays(Some(0), Some(index))).next();
        self.members[index]
            .scheme
            .url(relay.map_or(self.members[index].client_port, |relay| relay.port))
    }

    async fn outcome(
        &self,
        FaultEffect { message, targets, warnings }: FaultEffect,
    ) -> FaultOutcome {
        let name = |index: usize| self.members[index].name.clone();
        let leader = self.leader_with_quorum(&self.view().await);
        let state = |index| MemberState {
            name: name(index),
            endpoint: self.endpoint(index),
            state: self.condition(index, leader),
        };
        FaultOutcome {
            message,
            targets: targets.into_iter().map(name).collect(),
            leader: leader.map(name),
            members: (0..self.members.len()).map(state).collect(),
            warnings,
            report: None,
        }
    }

    /// The index of the member that `given` names. `follower` resolves to a member that is not in
    /// `taken`.
    async fn resolve_member(&self, given: &str, taken: &[usize]) -> Result<usize> {
        if matches!(given, "leader" | "follower") {
            let leader =
                self.leader().await.map_err(|error| rejection_error(error.to_string()))?.index;
            let follows = |index: &usize| {
                *index != leader && !taken.contains(index) && self.are_connected(*index, leader)
            };
            return match given {
                "leader" => Ok(leader),
                _ => (0..self.members.len()).find(follows).ok_or_else(|| {
                    rejection_error("no other member follows the leader; name a member instead")
                }),
            };
        }
        let address = given.rsplit("://").next().unwrap_or(given).trim_end_matches('/');
        let port = address.strip_prefix("127.0.0.1:").or(address.strip_prefix("localhost:"));
        let port = port.and_then(|port| port.parse().ok());
        let found = self.members.iter().find(|member| {
            let relays = self.clients.iter().flat_map(|it| it.relays(None, Some(member.index)));
            let mut ports = relays.map(|relay| relay.port).chain([member.client_port]);
            member.name == given || ports.any(|own| Some(own) == port)
        });
        found.map(|member| member.index).ok_or_else(|| {
            let names = self.names(0..self.members.len());
            rejection_error(format!(
                "{given:?} is not a member; use leader, follower, {names} or a member's endpoint"
            ))
        })
    }

    async fn resolve_optional(&self, given: Option<String>) -> Result<Option<usize>> {
        match given {
            Some(given) => self.resolve_member(&given, &[]).await.map(Some),
            None => Ok(None),
        }
    }

    fn names(&self, indexes: impl IntoIterator<Item = usize>) -> String {
        Vec::from_iter(indexes.into_iter().map(|index| &*self.members[index].name)).join(", ")
    }
}
