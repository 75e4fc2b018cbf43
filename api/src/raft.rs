//! The roles of members and the kinds of log entries, as traces and the console show them.

use serde::{Deserialize, Serialize};

/// The role of a Raft member, as the Raft paper (section 5.1) and etcd name them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
    Learner,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Learner => "learner",
        }
    }
}

/// The content of an applied entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The no-op entry of a new leader.
    Blank,
    /// A change of Raft's voters and learners.
    Membership {
        voters: Vec<u64>,
        learners: Vec<u64>,
    },
    Put {
        key: Vec<u8>,
        lease: i64,
    },
    DeleteRange {
        key: Vec<u8>,
        range_end: Vec<u8>,
    },
    Txn {
        operations: u64,
    },
    Compaction {
        revision: i64,
    },
    LeaseGrant {
        id: i64,
        ttl: i64,
    },
    LeaseRevoke {
        id: i64,
    },
    LeaseCheckpoint {
        leases: u64,
    },
    Alarm,
    MemberAdd {
        id: u64,
        learner: bool,
    },
    MemberRemove {
        id: u64,
    },
    MemberUpdate {
        id: u64,
    },
    MemberPromote {
        id: u64,
    },
    MemberPublish {
        id: u64,
    },
    /// A change of users, roles, permissions or tokens.
    Auth,
    ClusterVersionSet {
        version: String,
    },
    /// A downgrade to the version `target` was enabled, or has ended (`None`).
    Downgrade {
        target: Option<String>,
    },
    /// A protocol upgrade, an unknown command or an empty command.
    Other,
    /// A request for the list of alarms, which is a log entry as in etcd.
    AlarmList,
    /// The end of a recovery. `revision` is the raised revision, or `None` if the history is kept.
    RevisionRaise {
        revision: Option<i64>,
    },
}
