//! The rules that the model's members follow, and the bounds of a search.

/// A rule that release 0.3.0 does not have.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Rule {
    /// Members compare their applied entries at each contact, before Raft sees the message.
    CompareHistories,
    /// The comparison uses the random ID of each term's first command, not only the term's number.
    RandomIds,
    /// A follower compares the leader's entries with those that it knows to be committed.
    CheckEntries,
    /// It also compares them with its other entries of the same terms, which Raft takes for equal.
    /// In `core`, the running digest finds such entries instead, once they are applied.
    CheckReusedTerms,
    /// These checks leave out a leader whose term is lower than the follower's.
    SpareDeposedLeaders,
    /// A voter counts for one side only if it has applied the entry at which the sides differ.
    CountFromDifference,
    /// If two members that differ both claim a majority, both must find it again.
    DoubtTwoMajorities,
    /// A started member enters the highest term that the other voters report.
    EnterHighestTerm,
    /// Rule 8 ignores the reports of members that differ.
    IgnoreForeignReports,
    /// Rule 8 ends only at a commit of the leader's own term. An earlier one may be outdated.
    AwaitCommitOfTerm,
    /// A member with an empty log that hears that it has run before returns by a repair.
    RepairWiped,
    /// A member with an empty log also asks the other voters, in case none knows that it has run.
    EmptyMemberAsks,
    /// A repair installs only a state that continues the member's readable past.
    ContinuePast,
    /// If the past is unreadable, a second member must agree with the state.
    SecondOpinion,
    /// A repair keeps the log only if it leads to the fetched state, judged by the random IDs too.
    /// `core` compares only terms here; its running digest finds the other cases afterwards.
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
    pub(super) fn have(self, rule: Rule) -> bool {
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
    /// The log is unreadable, and the applied state is not.
    DamagedLog,
    /// The applied state is unreadable, and the log is not.
    DamagedState,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Beginning {
    /// Three members that have never run.
    Empty,
    /// Member 0 leads in term 1, and all have applied one entry.
    Formed,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) beginning: Beginning,
    pub(super) terms: u8,
    /// The length of a log.
    pub(super) entries: u8,
    /// The kinds of loss that may happen, each to any member.
    pub(super) kinds: &'static [Loss],
    pub(super) losses: u8,
    /// Starts with intact files.
    pub(super) restarts: u8,
}
