//! The rules that the model's members follow, and the bounds of a search. "Rule 8" is the election
//! restriction after a restart, in the documentation of `coracle_core::raft`.

/// A rule that release 0.3.0 does not have.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rule {
    /// Members compare their applied entries whenever they exchange a message, before Raft sees the
    /// message.
    CompareHistories,
    /// The history comparison uses the random ID of each term's first command, not only the term
    /// number.
    RandomIds,
    /// A follower compares the leader's entries with those that it knows to be committed.
    CheckEntries,
    /// A follower also compares the leader's entries with its uncommitted entries of the same
    /// terms, which Raft assumes to be equal. In `core`, the running digest detects such entries
    /// instead, once they are applied.
    CheckReusedTerms,
    /// `CheckEntries` and `CheckReusedTerms` are skipped for a leader whose term is lower than the
    /// follower's.
    SkipDeposedLeaders,
    /// After a divergence, a voter counts towards one side's majority only if it has applied the
    /// entry at which the sides diverge.
    CountFromDivergence,
    /// If two diverged members both claim a majority, both must confirm it again.
    RecheckTwoMajorities,
    /// A restarted member adopts the highest term that the other voters report.
    AdoptHighestTerm,
    /// The election restriction after a restart (rule 8) ignores the reports of diverged members.
    IgnoreDivergedReports,
    /// The election restriction after a restart (rule 8) is lifted only by a commit in the leader's
    /// own term, because an earlier commit may be outdated.
    AwaitCommitOfTerm,
    /// A member with an empty log that learns that it has run before, and so was wiped, rejoins
    /// through a repair.
    RepairWiped,
    /// A member with an empty log also queries the other voters after it starts, in case none of
    /// them knows that it has run before.
    EmptyMemberAsks,
    /// A repair installs only a state that extends the member's readable history.
    ExtendHistory,
    /// If the member's own history is unreadable, a second peer must confirm the state that the
    /// repair fetched.
    SecondOpinion,
    /// A repair keeps the log only if it matches the fetched state, including the random IDs.
    /// `core` compares only terms here; its running digest detects the other cases afterwards.
    KeepOnlyMatchingLog,
    /// A repair keeps the files that it replaces.
    KeepFiles,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Rules {
    Release030,
    Current,
    Without(Rule),
}

impl Rules {
    pub(super) fn includes(self, rule: Rule) -> bool {
        match self {
            Rules::Release030 => false,
            Rules::Current => true,
            Rules::Without(missing) => rule != missing,
        }
    }
}

/// What happens to a member's files while it is down.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Loss {
    Wipe,
    /// The files are replaced by a copy from any earlier moment.
    Rollback,
    /// The log is corrupt, but the applied state is intact.
    CorruptLog,
    /// The applied state is corrupt, but the log is intact.
    CorruptState,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum InitialState {
    /// Three members that have never run.
    Empty,
    /// Member 0 leads in term 1, and all have applied one entry.
    Bootstrapped,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) initial_state: InitialState,
    pub(super) terms: u8,
    /// The maximum length of a log.
    pub(super) entries: u8,
    /// The kinds of loss that may happen, each to any member.
    pub(super) loss_kinds: &'static [Loss],
    pub(super) losses: u8,
    /// The maximum number of restarts with intact files.
    pub(super) restarts: u8,
}
