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

impl LocalCluster {
    fn script_recorder(&self) -> Option<&Recorder> {
        Some(&*self.clients.as_ref()?.traffic.recorder).filter(|recorder| recorder.is_scripted)
    }

    pub(super) fn record_scripted_fault(&self, fault: &Fault) -> ScriptedEffect {
        let Some(recorder) = self.script_recorder() else { return ScriptedEffect::None };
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
                let copies = 0..self.clients.as_ref().map_or(0, |clients| clients.copy_count);
                if let Some(impairment) = initial_impairment(fault) {
                    copies.for_each(|copy| recorder.record_moment(Target::Copy(copy), impairment));
                }
            }
        }
        effect
    }

    pub(super) async fn record_scripted_effect(&self, effect: ScriptedEffect, members: &[usize]) {
        let Some(recorder) = self.script_recorder() else { return };
        match effect {
            ScriptedEffect::Members(impairment) => {
                for &member in members {
                    recorder
                        .record(EventKind::Impaired { target: Target::Member(member), impairment });
                }
                if self.leader_with_quorum(&self.view().await).is_some() {
                    recorder.record(EventKind::MajorityServes);
                }
            }
            ScriptedEffect::Copies { copy, impairment } => {
                let all = 0..self.clients.as_ref().map_or(0, |clients| clients.copy_count);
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
            ScriptedEffect::Healed if self.is_healthy() => recorder.record(EventKind::Healed),
            ScriptedEffect::Healed | ScriptedEffect::None => {}
        }
    }

    fn is_healthy(&self) -> bool {
        let relays = self.clients.iter().flat_map(|clients| clients.relays(None, None));
        let members = 0..self.members.len();
        relays.clone().all(|relay| !relay.link().is_isolated)
            && members
                .clone()
                .all(|one| members.clone().all(|other| self.are_connected(one, other)))
    }

    /// The findings since the last reset, once each client has recovered or run out of time.
    pub(super) async fn scripted_report(&self) -> Result<Report> {
        let copies = self.clients()?.copy_count;
        let recorder = self.script_recorder().ok_or_else(|| {
            rejection_error("with --faults, the findings are reported when the run ends")
        })?;
        if !self.is_healthy() {
            return Err(rejection_error("a fault is still active; run `heal` first"));
        }
        recorder.reach(self.leader().await?.revision().await?).await;
        recorder.await_verdict().await;
        let unix_seconds = recorder.unix_seconds;
        let setup = Setup {
            copies,
            members: self.members.len(),
            unix_seconds,
            is_scripted: true,
            ..Setup::default()
        };
        Ok(recorder.with_history(|history| Report::new(history, &setup, None, Vec::new())))
    }
}
