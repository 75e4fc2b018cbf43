//! Decides when a member claims the backup, uploads, and renews its mark. These are pure functions
//! of the state and the monotonic time, without I/O.

use std::time::Duration;

use coracle_core::api::coraclepb::BackupMark;

use super::Options;
use crate::encoding::{Encoding, EncodingLayers};

/// The least time that a writer has to replicate a mark before other members claim the backup.
const MARK_GRACE_PERIOD: Duration = Duration::from_millis(1_500);
/// How long, in addition to `--backup-max-lag`, a member that has purged needed log entries waits
/// for a peer to take over.
const YIELD_MARGIN: Duration = Duration::from_secs(5);
/// A writer that has made no progress for this long stops renewing its mark, so that another member
/// can take over.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// An idle member checks the end markers once per this many [upload
/// intervals](Options::upload_interval).
pub(super) const IDLE_INTERVALS: u32 = 8;

/// How a member's encoding flags compare with the generation in the backup mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compatibility {
    /// The cluster has no generation, or its operator has ended it.
    NoGeneration,
    Continue,
    /// The member enables compression or encryption that the generation lacks, so it starts a new
    /// generation.
    Replace,
    /// The generation has encryption or compression that this member's flags lack, or has different
    /// keys.
    Reject,
}

pub(super) fn mark_layers(mark: BackupMark) -> EncodingLayers {
    EncodingLayers { is_encrypted: mark.keys != 0, is_compressed: mark.is_compressed }
}

/// Compares `own` with the generation of `mark`. Of two members with different flags, only one
/// replaces the other's generation, so generations do not flap during a rolling restart.
pub(super) fn check_compatibility(mark: Option<BackupMark>, own: &Encoding) -> Compatibility {
    let Some(mark) = mark.filter(|mark| !mark.is_ended) else { return Compatibility::NoGeneration };
    let keeps_keys = mark.keys == 0 || mark.keys == own.keys_checksum();
    if own.layers() > mark_layers(mark) && keeps_keys {
        Compatibility::Replace
    } else if own.layers() == mark_layers(mark) && own.keys_checksum() == mark.keys {
        Compatibility::Continue
    } else {
        Compatibility::Reject
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The member writes the backup, and knows where its files end.
    Writer { has_pending_changes: bool },
    /// The member is designated as the writer, but has not read the end markers yet.
    StartingWriter,
    /// Another member is the writer.
    Standby,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ScheduleInput {
    pub(super) role: Role,
    /// The age of the oldest write that is not backed up.
    pub(super) lag: Duration,
    /// How long writes have waited without a new backup mark.
    pub(super) since_last_mark: Duration,
    pub(super) attempts: AttemptTimes,
}

/// The timing of the member's recent requests to the destination.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AttemptTimes {
    /// The earliest time for a retry after a failure.
    pub(super) not_before: Duration,
    pub(super) last_attempt_at: Option<Duration>,
    /// When the member began waiting for a peer to take over. Reset if a [`Step::YieldToPeers`]
    /// probe of the destination fails.
    pub(super) yielding_since: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// Checks whether this member can see the generation's files.
    Probe,
    /// Claims the backup if necessary, and uploads.
    Upload,
    /// Only checks that the destination responds, leaving the upload to a peer that can continue
    /// without a gap.
    YieldToPeers,
    /// Keeps waiting for a peer to claim the backup.
    KeepYielding,
}

/// Decides what the member does next. `would_leave_gap` reports whether only a peer may still have
/// the entries that the backup needs next. It reads the log, so it is called only if an upload is
/// due.
pub(super) fn next_step(
    options: Options,
    state: ScheduleInput,
    now: Duration,
    would_leave_gap: impl FnOnce() -> bool,
) -> Step {
    let ScheduleInput { role, lag, since_last_mark, attempts } = state;
    if now < attempts.not_before {
        return Step::Wait;
    }
    let has_paused = |periods: u32| {
        attempts
            .last_attempt_at
            .is_none_or(|last| now.saturating_sub(last) >= options.upload_interval() * periods)
    };
    let is_due = match role {
        Role::Writer { has_pending_changes } => {
            has_pending_changes || lag >= options.upload_interval() || has_paused(IDLE_INTERVALS)
        }
        Role::StartingWriter => true,
        Role::Standby => since_last_mark >= failover_timeout(options),
    };
    if !is_due {
        return if has_paused(IDLE_INTERVALS) { Step::Probe } else { Step::Wait };
    }
    let has_yielded = |since: Duration| now - since >= options.max_lag + YIELD_MARGIN;
    match attempts.yielding_since {
        _ if !would_leave_gap() => Step::Upload,
        Some(since) if has_yielded(since) => Step::Upload,
        Some(_) if !has_paused(1) => Step::KeepYielding,
        _ => Step::YieldToPeers,
    }
}

/// How long standby members wait for a new mark before they claim the backup.
fn failover_timeout(options: Options) -> Duration {
    options.max_lag / 2 + MARK_GRACE_PERIOD.max(options.max_lag * 3 / 20)
}

/// The backoff after a failed attempt. With `delays_others`, it exceeds the failover timeout:
/// otherwise each retry would renew the mark, and no other member could take over.
pub(super) fn retry_delay(options: Options, delays_others: bool) -> Duration {
    if delays_others {
        failover_timeout(options) + MARK_GRACE_PERIOD
    } else {
        options.upload_interval()
    }
}

/// Whether a writer renews its mark during a slow upload, so that its peers keep waiting. `idle` is
/// the time since its last progress.
pub(super) fn should_renew_mark(
    options: Options,
    since_last_mark: Duration,
    idle: Duration,
) -> bool {
    idle < STALL_TIMEOUT && since_last_mark >= options.max_lag / 2
}
