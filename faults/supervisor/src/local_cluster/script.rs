//! Records the faults that a test injects with `coracle fault`, and reports its findings.

use anyhow::Result;
use coracle_checks::record::{EventKind, Impairment, Target};
use coracle_checks::report::{Report, Setup};

use super::LocalCluster;
use super::faults::{Fault, rejection_error};
use super::recorder::Recorder;

/// What to record once a fault has taken effect.
pub(super) enum ScriptedEffect {
    None,
    Members(Impairment),
    Copies { copy: Option<usize>, impairment: Impairment },
    Healed,
}

impl ScriptedEffect {
    fn of(fault: &Fault) -> ScriptedEffect {
        let copies =
            |copy: &Option<usize>, impairment| ScriptedEffect::Copies { copy: *copy, impairment };
        match fault {
            Fault::Crash { .. } => ScriptedEffect::Members(Impairment::Down),
            Fault::Freeze { .. } => ScriptedEffect::Members(Impairment::Frozen),
            Fault::Isolate { .. } | Fault::Partition { .. } | Fault::LoseQuorum {} => {
                ScriptedEffect::Members(Impairment::Isolated)
            }
            Fault::CutOff { copy, .. } => copies(copy, Impairment::CutOff),
            Fault::Disconnect { copy, .. } | Fault::Compact { copy } => {
                copies(copy, Impairment::Disconnected)
            }
            Fault::ExpireTokens {} => copies(&None, Impairment::TokensExpired),
            Fault::Heal { .. } | Fault::Restart { .. } => ScriptedEffect::Healed,
            _ => ScriptedEffect::None,
        }
    }
}

/// The impairment of a fault whose target or end is unknown in advance. Recording its beginning
/// keeps the rules from blaming its effects on the program.
fn initial_impairment(fault: &Fault) -> Option<Impairment> {
    match fault {
        Fault::ExpireLease { .. } | Fault::PauseHolder { .. } => Some(Impairment::RenewalsHeld),
        Fault::KillCopy { .. } => Some(Impairment::Killed),
        Fault::Latency { .. } => Some(Impairment::Slow),
        _ => None,
    }
}

/// The record of a run whose test injects the faults.
#[derive(Clone, Copy)]
pub(super) struct ScriptRecorder<'a> {
    cluster: &'a LocalCluster,
    recorder: &'a Recorder,
    copy_count: usize,
}

impl ScriptRecorder<'_> {
    /// `None` in the demo, and with `--faults`.
    pub(super) fn of(cluster: &LocalCluster) -> Option<ScriptRecorder<'_>> {
        let clients = cluster.clients.as_ref()?;
        let (recorder, copy_count) = (&*clients.traffic.recorder, clients.copy_count);
        recorder.is_scripted.then_some(ScriptRecorder { cluster, recorder, copy_count })
    }

    pub(super) fn record_fault(&self, fault: &Fault) -> ScriptedEffect {
        let recorder = self.recorder;
        let effect = ScriptedEffect::of(fault);
        match effect {
            // A frozen member reports its calls as soon as it resumes.
            ScriptedEffect::Healed if *fault == (Fault::Heal { member: None }) => {
                recorder.record(EventKind::Healed)
            }
            ScriptedEffect::Healed => {}
            _ => {
                let name = fault.verb();
                let (verb, object) = (name.clone(), String::new());
                recorder.record(EventKind::StepBegan { name, verb, object });
                let copies = 0..self.copy_count;
                if let Some(impairment) = initial_impairment(fault) {
                    copies.for_each(|copy| recorder.record_moment(Target::Copy(copy), impairment));
                }
            }
        }
        effect
    }

    pub(super) async fn record_effect(&self, effect: ScriptedEffect, members: &[usize]) {
        let recorder = self.recorder;
        match effect {
            ScriptedEffect::Members(impairment) => {
                for &member in members {
                    recorder
                        .record(EventKind::Impaired { target: Target::Member(member), impairment });
                }
                if self.cluster.leader_with_quorum(&self.cluster.view().await).is_some() {
                    recorder.record(EventKind::MajorityServes);
                }
            }
            ScriptedEffect::Copies { copy, impairment } => {
                let all = 0..self.copy_count;
                for target in
                    all.filter(|index| copy.is_none_or(|it| it == index + 1)).map(Target::Copy)
                {
                    match impairment {
                        Impairment::CutOff => {
                            recorder.record(EventKind::Impaired { target, impairment })
                        }
                        _ => recorder.record_moment(target, impairment),
                    }
                }
            }
            ScriptedEffect::Healed if self.cluster.is_healthy() => {
                recorder.record(EventKind::Healed)
            }
            ScriptedEffect::Healed | ScriptedEffect::None => {}
        }
    }

    /// The findings since the last reset, once each client has recovered or run out of time.
    pub(super) async fn report(&self) -> Result<Report> {
        let recorder = self.recorder;
        if !self.cluster.is_healthy() {
            return Err(rejection_error("a fault is still active; run `heal` first"));
        }
        recorder.reach(self.cluster.leader().await?.revision().await?).await;
        recorder.await_verdict().await;
        let unix_seconds = recorder.unix_seconds;
        let setup = Setup {
            copies: self.copy_count,
            members: self.cluster.members.len(),
            unix_seconds,
            is_scripted: true,
            ..Setup::default()
        };
        Ok(recorder.with_history(|history| Report::new(history, &setup, None, Vec::new())))
    }
}
