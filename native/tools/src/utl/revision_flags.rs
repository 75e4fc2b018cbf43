//! Maps the flags with which an operator chooses a restored cluster's revision onto a
//! [`RevisionChoice`]. Without one, the cluster's first leader derives the revision from its clock.

use anyhow::{Result, ensure};
use coracle_core::recovery::{MAX_REVISION, RecoveryMark, RevisionChoice};
use coracle_ctl::args::{Flag, FlagKind, ParsedArgs};

use super::backup::warn;

pub(super) const BUMP_REVISION: Flag = Flag::new(
    "bump-revision",
    FlagKind::Uint64,
    "",
    "Add this to the revision instead of raising it by the clock; 0 keeps the history",
);
pub(super) const NEW_REVISION: Flag =
    Flag::int64("new-revision", "Raise the revision to this value");
pub(super) const KEEP_REVISIONS: Flag = Flag::switch("keep-revisions", "Same as --bump-revision=0");

/// The choice in `parsed`, of a command that has some or all of the three flags.
pub(super) fn revision_choice(parsed: &ParsedArgs) -> Result<Option<RevisionChoice>> {
    let (bump, new) = (parsed.uint64(BUMP_REVISION.name), parsed.int64(NEW_REVISION.name));
    let choices = [
        parsed.is_set(BUMP_REVISION.name).then_some(RevisionChoice::BumpRevision(bump)),
        (new != 0).then_some(RevisionChoice::NewRevision(new)),
        parsed.is_enabled(KEEP_REVISIONS.name).then_some(RevisionChoice::BumpRevision(0)),
    ];
    let mut given = choices.into_iter().flatten();
    let choice = given.next();
    ensure!(
        given.next().is_none(),
        "specify only one of --bump-revision, --keep-revisions and --new-revision"
    );
    Ok(choice)
}

/// The flag that makes the same `choice` on another member.
pub(super) fn choice_flag(choice: RevisionChoice) -> String {
    match choice {
        RevisionChoice::BumpRevision(amount) => format!("--bump-revision={amount}"),
        RevisionChoice::NewRevision(revision) => format!("--new-revision={revision}"),
    }
}

/// The revision to which `choice` raises a state at `restored`; `None` if it keeps the revisions.
pub(super) fn chosen_revision(choice: RevisionChoice, restored: i64) -> Option<i64> {
    match choice {
        RevisionChoice::BumpRevision(0) => None,
        RevisionChoice::BumpRevision(amount) => Some(restored.saturating_add_unsigned(amount)),
        RevisionChoice::NewRevision(revision) => Some(revision),
    }
}

/// Fails if the choice in `mark` is impossible for a state at `restored`, and warns if it is too
/// low.
pub(super) fn check_choice(mark: RecoveryMark, restored: i64) -> Result<()> {
    let Some(choice) = mark.choice else { return Ok(()) };
    let Some(revision) = chosen_revision(choice, restored) else { return Ok(()) };
    let (flag, highest) = (choice_flag(choice), mark.highest_revision);
    ensure!(
        (restored + 1..=MAX_REVISION).contains(&revision),
        "with {flag}, the revision must be above {restored} and below 2^62"
    );
    if revision <= highest {
        warn(&format!("revisions will repeat: the cluster had reached {highest}; omit {flag}"));
    }
    Ok(())
}

/// What happens to the revision of a state at `restored` that has `mark`.
pub(super) fn describe_choice(mark: RecoveryMark, restored: i64) -> String {
    let target = match mark.choice.map(|choice| chosen_revision(choice, restored)) {
        Some(None) => return "unchanged".to_owned(),
        Some(Some(revision)) => format!("to {revision}"),
        None => format!("above {}", mark.highest_revision.max(restored)),
    };
    format!("raised {target} when the cluster starts; earlier ones are then compacted")
}
