//! The subcommands of `coracle fault`. Each returns once its fault has taken effect.

mod client_faults;
mod member_faults;
mod program_faults;
mod reset;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

pub(crate) use self::client_faults::MAX_LEASE_TTL;
use super::LocalCluster;
use super::script::ScriptRecorder;
use crate::children::Child;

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

/// Injects faults into a cluster, one at a time.
pub(crate) struct FaultInjector {
    pub(crate) cluster: Arc<LocalCluster>,
    /// The main process of each copy, unless `--faults` runs the copies or there is no command.
    pub(crate) programs: OnceLock<Vec<Child>>,
    /// Serializes faults, which could otherwise interfere. For example, a leader change would renew
    /// a lease that is meant to expire.
    fault_lock: Mutex<()>,
    /// Interrupts a fault that is waiting, so that `heal` and `reset` need not wait for it.
    interrupt: Notify,
    /// The supervisor's single thread, on which the relays and all faults run.
    runtime: Handle,
}

impl FaultInjector {
    /// Must be called on the supervisor's thread.
    pub(crate) fn new(cluster: Arc<LocalCluster>) -> Arc<FaultInjector> {
        Arc::new(FaultInjector {
            cluster,
            programs: OnceLock::new(),
            fault_lock: Mutex::new(()),
            interrupt: Notify::new(),
            runtime: Handle::current(),
        })
    }

    /// Injects `fault` from any thread. It runs as a task, so that a caller that gives up cannot
    /// leave a restart half done.
    pub(super) async fn inject_detached(
        self: Arc<Self>,
        fault: Fault,
        wait: WaitMode,
    ) -> Result<FaultOutcome> {
        let runtime = self.runtime.clone();
        let task = runtime.spawn(async move { self.inject(fault, wait).await }.boxed());
        task.await.unwrap_or_else(|_| Err(anyhow!("the cluster is stopping")))
    }

    /// Injects `fault`, and returns once it has taken effect. Must run on the supervisor's thread.
    pub(crate) async fn inject(&self, fault: Fault, wait: WaitMode) -> Result<FaultOutcome> {
        if fault == (Fault::Status {}) {
            return Ok(self.outcome(self.status().await).await);
        }
        if fault == (Fault::Findings {}) {
            self.cluster.clients()?;
            let script = ScriptRecorder::of(&self.cluster).ok_or_else(|| {
                rejection_error("with --faults, the findings are reported when the run ends")
            })?;
            let report = script.report().await?;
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
        self.cluster.members.iter().for_each(|member| _ = member.take_unexpected_exit());
        let script = ScriptRecorder::of(&self.cluster).map(|it| (it, it.record_fault(&fault)));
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
                    self.run_interruptible(self.cluster.settle()).await?;
                }
                effect
            }
        };
        if let Some((script, scripted)) = script {
            script.record_effect(scripted, &effect.targets).await;
        }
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
        let leader = self.cluster.leader_with_quorum(&self.cluster.view().await);
        let conditions = self.cluster.members.iter().map(|member| {
            format!("{} is {}", member.name, self.cluster.condition(member.index, leader).name())
        });
        let armed = self.cluster.clients.iter().flat_map(|clients| clients.traffic.armed_losses());
        FaultEffect {
            warnings: armed.map(|loss| client_faults::untriggered_loss_warning(&loss)).collect(),
            ..FaultEffect::new(Vec::from_iter(conditions).join(", "), [])
        }
    }

    async fn outcome(
        &self,
        FaultEffect { message, targets, warnings }: FaultEffect,
    ) -> FaultOutcome {
        let name = |index: usize| self.cluster.members[index].name.clone();
        let leader = self.cluster.leader_with_quorum(&self.cluster.view().await);
        let state = |index| MemberState {
            name: name(index),
            endpoint: self.cluster.endpoint(index),
            state: self.cluster.condition(index, leader),
        };
        FaultOutcome {
            message,
            targets: targets.into_iter().map(name).collect(),
            leader: leader.map(name),
            members: (0..self.cluster.members.len()).map(state).collect(),
            warnings,
            report: None,
        }
    }
}
