//! The part of a standby's status that its replicated record has.

use coracle_api::standby::{Promotion, SavedCopy, StandbyStatus, Verification};

use super::StandbyState;
use crate::api::coraclepb::{StandbyCopy, StandbyPromotion, StandbyVerification};

impl StandbyState {
    pub(crate) fn stored_status(&self, cluster_id: u64, revision: i64) -> StandbyStatus {
        let record = self.record();
        let stop = record.stop.as_ref().filter(|_| record.role().is_standby());
        StandbyStatus {
            role: self.role().into(),
            cluster_id,
            revision,
            primary_cluster_id: record.primary_cluster_id,
            primary_revision: record.position.map_or(0, |position| position.revision),
            problem: stop.map(|stop| stop.describe()).unwrap_or_default(),
            verified: record.verified.map(Verification::from),
            passwords: record.passwords,
            saved_copy: record.saved_copy.map(SavedCopy::from),
            promotion: record.promotion.map(|promotion| promotion.with_fence(record.fence)),
            fenced_by: self.fenced_by().unwrap_or(0),
            ..StandbyStatus::default()
        }
    }
}

impl From<StandbyVerification> for Verification {
    fn from(stored: StandbyVerification) -> Verification {
        let StandbyVerification { revision, unix_millis, diverged_endpoint } = stored;
        Verification { revision, unix_millis, diverged_endpoint }
    }
}

impl From<StandbyCopy> for SavedCopy {
    fn from(stored: StandbyCopy) -> SavedCopy {
        let StandbyCopy { member, path, revision, unix_millis, has_lost_writes } = stored;
        SavedCopy { member, path, revision, unix_millis, has_lost_writes }
    }
}

impl StandbyPromotion {
    fn with_fence(self, fence: u64) -> Promotion {
        Promotion {
            is_failover: self.is_failover,
            unix_millis: self.unix_millis,
            revision: self.revision,
            revision_unix_millis: self.revision_unix_millis,
            raised_revision: self.raised_revision,
            fence,
            fencing: self.fencing,
            lifts: self.lifts,
            former_revision: self.former_revision,
            answers_reads: false,
        }
    }
}
