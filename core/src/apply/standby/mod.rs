//! Applies the commands of a [standby](crate::standby). This file has its changes of role.

mod data;

use prost::Message;

use super::ReplicatedState;
use crate::api::coraclepb::standby_begin::Data;
use crate::api::coraclepb::standby_command::Step;
use crate::api::coraclepb::{
    FenceReport, RevisionRaise, StandbyBegin, StandbyPromote, StandbyPromotion, StandbyRecord,
    StandbyStop,
};
use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmRequest, AlarmType};
use crate::api::reply::{Outcome, Reply};
use crate::error::{Code, Error, Fatal};
use crate::recovery::{RecoveryCause, RecoveryMark, RecoverySource};
use crate::standby::{Fencing, StandbyRole, continuity};

/// How many fences of aborted switchovers a standby remembers.
const MAX_ABANDONED_FENCES: usize = 16;

/// The rejection of a step whose precondition no longer holds.
pub(crate) fn outdated_step_error() -> Error {
    Error::Other(Code::FailedPrecondition, "the standby has changed meanwhile".to_owned())
}

impl ReplicatedState {
    /// Applies `step`, which the leader has timestamped with `unix_millis`.
    pub(super) fn standby_step(&self, step: Step, unix_millis: u64) -> Result<Outcome, Fatal> {
        let former = self.standby.record();
        let mut record = former.clone();
        let is_applied = self.change_standby(&mut record, step, unix_millis)?;
        if record != former {
            self.standby.store(record);
        }
        self.standby.wake_waiters();
        Ok(if is_applied { Ok(Reply::Empty) } else { Err(outdated_step_error()) })
    }

    /// Returns whether the step's precondition holds.
    fn change_standby(
        &self,
        record: &mut StandbyRecord,
        step: Step,
        unix_millis: u64,
    ) -> Result<bool, Fatal> {
        use StandbyRole::{Following, Promoted, Seeding, Stopped, Switching};
        match (step, record.role()) {
            (Step::Begin(begin), _) => return self.begin_standby(record, begin),
            (Step::Replicate(revisions), Following | Switching) => {
                return Ok(self.replicate(record, revisions.events, unix_millis));
            }
            (Step::Stage(part), Seeding | Following | Switching) => {
                return Ok(self.stage(record, part));
            }
            (Step::Publish(staged), Seeding | Following | Switching) => {
                return self.publish_staged(record, staged);
            }
            (Step::Discard(_), _) => self.discard_staged(record)?,
            (Step::Compact(revision), Following | Switching) => {
                return Ok(self.store.compact(revision) != Err(Error::FutureRev));
            }
            (Step::Leases(changes), Following | Switching) => self.copy_leases(record, changes),
            (Step::Accounts(changes), Following | Switching)
                if changes.based_on == record.account_changes =>
            {
                self.copy_accounts(record, changes);
            }
            (Step::Position(position), Following | Switching) => record.position = Some(position),
            (Step::Verified(verified), Following | Switching) => record.verified = Some(verified),
            (Step::SavedCopy(copy), Following) => record.saved_copy = Some(copy),
            (Step::Stop(stop), Following | Switching | Stopped) => record.stop_following(stop),
            (Step::Stop(stop), Promoted) => record.stop = Some(stop),
            (Step::Resume(revision), Stopped) if revision == self.store.current_revision() => {
                (record.role, record.stop) = (Following.into(), None);
            }
            (Step::Intend(fence), Following) if !record.abandoned_fences.contains(&fence) => {
                (record.role, record.fence) = (Switching.into(), fence);
            }
            (Step::Abort(fence), Switching) if fence == record.fence => record.abandon_switchover(),
            (Step::Promote(promote), Following | Switching | Stopped) => {
                return self.promote(record, promote);
            }
            (Step::FenceReport(report), Promoted) if report.fence == record.fence => {
                return Ok(record.promotion.as_mut().is_some_and(|it| it.add_report(report)));
            }
            (Step::End(_), role) if role.is_standby() => self.end_standby(record)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn begin_standby(
        &self,
        record: &mut StandbyRecord,
        begin: StandbyBegin,
    ) -> Result<bool, Fatal> {
        let is_primary_again =
            record.role() == StandbyRole::Promoted && self.standby.fenced_by().is_none();
        if begin.revision != self.store.current_revision()
            || record.role() == StandbyRole::Switching
            || is_primary_again
        {
            return Ok(false);
        }
        self.discard_staged(record)?;
        let data = begin.data();
        let role = if data == Data::Prefix { StandbyRole::Following } else { StandbyRole::Seeding };
        *record = StandbyRecord {
            role: role.into(),
            id: begin.id,
            primary_cluster_id: begin.primary_cluster_id,
            account_changes: record.account_changes + 1,
            auth: Some(self.own_auth_status()),
            passwords: record.passwords,
            saved_copy: begin.saved_copy,
            replacements: record.replacements + u32::from(data == Data::Diverged),
            ..StandbyRecord::default()
        };
        // Store the role first, so that no client is served between the fence and the new role.
        self.standby.store(record.clone());
        if data == Data::Diverged {
            self.store.clear()?;
            self.hub.restart(self.store.current_revision());
            self.timeline.clear()?;
            // A generation of the backup holds one history.
            if let Some(mark) = self.timeline.backup_mark() {
                self.timeline
                    .apply_backup_mark(&mark.end_generation(begin.id).encode_to_vec().into());
            }
        }
        while let Some(member_id) = self.standby.fenced_by() {
            let (action, alarm) = (AlarmAction::Deactivate.into(), AlarmType::Corrupt.into());
            self.change_alarms(&AlarmRequest { action, member_id, alarm });
        }
        self.clear_lease_checkpoints();
        Ok(true)
    }

    fn promote(&self, record: &mut StandbyRecord, promote: StandbyPromote) -> Result<bool, Fatal> {
        let StandbyPromote { fence, is_failover, primary_revision, unix_millis, leases } = promote;
        let revision = self.store.current_revision();
        let is_switching = record.role() == StandbyRole::Switching;
        let is_final = is_switching && fence == record.fence && revision == primary_revision;
        let is_allowed = if is_failover { !is_switching } else { is_final };
        if !is_allowed {
            return Ok(false);
        }
        self.discard_staged(record)?;
        self.copy_leases(record, leases.unwrap_or_default());
        if is_failover {
            self.drop_doubtful_leases(record);
            let source = RecoverySource { cluster_id: record.primary_cluster_id, generation: 0 };
            self.recoveries.mark(RecoveryMark {
                id: fence,
                cause: RecoveryCause::Failover.into(),
                highest_revision: primary_revision,
                source: Some(source),
                ..RecoveryMark::default()
            });
        }
        (record.role, record.fence) = (StandbyRole::Promoted.into(), fence);
        record.witnesses = continuity::witnesses(&self.store)?;
        record.promotion = Some(StandbyPromotion {
            is_failover,
            unix_millis,
            revision,
            revision_unix_millis: self.timeline.time_of(revision)?.unwrap_or(0),
            fencing: if is_failover { Fencing::Pending } else { Fencing::Fenced }.into(),
            former_revision: primary_revision.max(revision),
            ..StandbyPromotion::default()
        });
        Ok(true)
    }

    fn end_standby(&self, record: &mut StandbyRecord) -> Result<(), Fatal> {
        self.discard_staged(record)?;
        *record = StandbyRecord { replacements: record.replacements, ..StandbyRecord::default() };
        Ok(())
    }

    /// Makes a restored standby an ordinary cluster, without a log.
    pub(crate) fn leave_standby_role(&self) -> Result<(), Fatal> {
        self.standby_step(Step::End(true), 0).map(drop)
    }

    /// Prepares the record for `raise`. Returns whether the revision may be raised: that of a
    /// standby never is, because its revisions are the primary's.
    pub(super) fn prepare_standby_for(&self, raise: &RevisionRaise) -> bool {
        let mut record = self.standby.record();
        let role = record.role();
        if role == StandbyRole::Switching {
            // The lost entries may include the promotion. So the switchover can neither be finished
            // at this revision, nor be aborted, which would lift the fence.
            (record.role, record.fence) = (StandbyRole::Following.into(), 0);
        } else if let Some(promotion) = &mut record.promotion
            && raise.marks.contains(&record.fence)
        {
            promotion.raised_revision = raise.revision;
        } else {
            return !role.is_standby();
        }
        self.standby.store(record);
        !role.is_standby()
    }
}

impl StandbyRecord {
    fn abandon_switchover(&mut self) {
        if self.role() == StandbyRole::Switching {
            self.role = StandbyRole::Following.into();
            self.abandoned_fences.push(std::mem::take(&mut self.fence));
            let excess = self.abandoned_fences.len().saturating_sub(MAX_ABANDONED_FENCES);
            self.abandoned_fences.drain(..excess);
        }
    }

    fn stop_following(&mut self, stop: StandbyStop) {
        self.abandon_switchover();
        (self.role, self.stop) = (StandbyRole::Stopped.into(), Some(stop));
    }
}

impl StandbyPromotion {
    /// Returns false once the fencing has ended.
    fn add_report(&mut self, report: FenceReport) -> bool {
        if self.fencing == i32::from(Fencing::Ended) {
            return false;
        }
        self.fencing = report.fencing;
        self.lifts += u32::from(report.was_lifted);
        self.former_revision = self.former_revision.max(report.former_revision);
        true
    }
}
