//! The kinds of findings. A test generates their list in `docs/troubleshooting.md` from this file.

macro_rules! finding_kinds {
    ($($variant:ident = $name:literal: $description:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum FindingKind {
            $($variant,)*
        }

        impl FindingKind {
            pub const ALL: &[FindingKind] = &[$(FindingKind::$variant,)*];

            /// The identifier in `diagnose -w json`. Scripts depend on it, so it never changes.
            pub fn name(self) -> &'static str {
                match self {
                    $(FindingKind::$variant => $name,)*
                }
            }

            /// A description for the manual, in Markdown.
            pub fn description(self) -> &'static str {
                match self {
                    $(FindingKind::$variant => $description,)*
                }
            }
        }
    };
}

finding_kinds! {
    AuditLog = "audit-log":
        "The audit log has [dropped lines](operations/audit.md#gaps). Check its destination.",
    Backup = "backup": "The backup is behind, failing or not running.",
    BackupDryRun = "backup-dry-run":
        "`--start-from-backup` [would fail](operations/restore.md#automatic-dry-runs) after \
         data loss.",
    BackupRetention = "backup-retention": "Members disagree on `--backup-retention`.",
    BootstrapFlags = "bootstrap-flags":
        "Members disagree on `--start-from-backup`, `--start-from-snapshot`, \
         `--initial-cluster` or its token, and would wait instead of restoring.",
    CpuStarvation = "busy-processor": "A member is CPU-starved.",
    Certificate = "certificate": "A certificate has expired or soon will.",
    ClientConnections = "client-connections":
        "A client leaks connections, or a member is running out.",
    Clock = "clock":
        "A clock is over a second off from the majority or, without one, from another member.",
    Connection = "connection": "A peer link is down.",
    Corrupt = "corrupt": "The `CORRUPT` alarm is active.",
    Crash = "crash": "A member restarted after a crash or kill. Read its log.",
    Deletion = "deletion": "Many keys were deleted at once.",
    DeniedClient = "denied-client": "A client fails authentication or lacks permissions.",
    Divergence = "differs": "Members have diverged.",
    DivergedPrimary = "diverged-primary":
        "A member of a standby's primary has another hash than the other members.",
    MemberDown = "down": "A demo member was killed or paused, or has exited.",
    EarlierBackup = "earlier-backup":
        "The cluster was bootstrapped without an earlier backup's data.",
    Elections = "elections": "Elections are frequent.",
    FailedProposals = "failed-proposals": "Writes are timing out.",
    FailedRequests = "failed-requests": "Calls are failing.",
    FenceLifted = "fence-lifted": "Something has lifted the former primary's fence.",
    FencePending = "fence-pending": "The former primary has not been fenced since a failover.",
    Fenced = "fenced": "A standby has taken over from this cluster, whose data is intact.",
    ForeignJoin = "foreign-join": "`--join` points to another cluster.",
    ForkedBackup = "forked-backup": "A copy of the cluster has written to its backup.",
    FormerPrimary = "former-primary": "A fenced etcd still answers reads. Stop it.",
    Fragmentation = "fragmentation": "A database is mostly unused space.",
    FreeSpace = "free-space": "A disk is nearly full.",
    Growth = "growth": "The database will soon fill its quota.",
    HeavyWriter = "heavy-writer": "One client dominates writes.",
    IgnoredForce = "ignored-force": "A member without a quorum has ignored `--force-new-cluster`.",
    JoinDryRun = "join-dry-run": "`--join` would fail after data loss.",
    Lag = "lag": "A member lags behind the leader.",
    LargeLists = "large-lists": "A client repeats large range reads.",
    NoLeader = "leader": "There is no reachable leader.",
    Limit = "limit": "A client has hit a limit.",
    LimitsFile = "limits-file": "The limits file is invalid.",
    LostBackupFiles = "lost-backup-files": "The backup has lost files within its retention period.",
    LostRevisions = "lost-revisions": "The former primary has writes that this cluster lacks.",
    ManyLeases = "many-leases": "A client leaks leases.",
    ManyWatchers = "many-watchers": "A client leaks watchers.",
    NoSpace = "nospace": "The `NOSPACE` alarm is active.",
    OverwrittenEntries = "overwritten-entries":
        "A member has [set aside writes](operations/recover.md#overwritten-entries) that a leader \
         overwrote.",
    Quota = "quota": "The database is near its quota.",
    Recovery = "recovery": "The cluster has continued from an older state in the last 30 days.",
    NoReport = "release": "A member responds but sends no report.",
    RivalBackup = "rival-backup": "The backup has writes that this cluster lacks.",
    SavedCopy = "saved-copy":
        "A standby has saved its state before a snapshot of the primary replaced it.",
    SharedBackup = "shared-backup": "Another cluster uses the same backup destination.",
    Unresponsive = "silent": "Members do not respond.",
    SlowCommits = "slow-commits": "Database commits are slow.",
    SlowDisk = "slow-disk": "WAL syncs are slow.",
    SlowLink = "slow-link": "Peer latency is high.",
    SlowRequests = "slow-requests": "Requests are slow.",
    SlowWatcher = "slow-watcher": "A client is not reading its events.",
    SplitCluster = "split-cluster": "Current or former members run as a second cluster.",
    StalledDisk = "stalled": "A write has waited a second for the disk.",
    StandbyDisconnected = "standby-disconnected": "A standby cannot follow its primary.",
    StandbyFlags = "standby-flags": "Members disagree on `--standby-of`.",
    StandbyLag = "standby-lag": "A standby lags behind its primary.",
    StandbyPasswords = "standby-passwords": "A standby lacks its primary's current passwords.",
    StandbyRootPassword = "standby-root-password":
        "A standby has `--root-password-file`, but its primary has no authentication.",
    StandbySeeding = "standby-seeding": "A standby has no copy of its primary yet.",
    StandbyStopped = "standby-stopped":
        "A standby has stopped, because its primary no longer continues its history.",
    StandbyUnverified = "standby-unverified": "A standby's verification is overdue.",
    StartupWait = "startup-wait":
        "A member with empty, copied or restored data waits for its peers, and serves no keys.",
    UnevenLink = "uneven-link": "Peer latency is erratic.",
    Unstarted = "unstarted": "A member was added but has never started.",
}
