//! The ready-made scenarios: what happens in each, and what is said at each stop. `LEADER`, `ONE`,
//! `OTHER`, `NEW` and `TERM` stand for numbers, see [`Stop`].

use coracle_lessons::lesson::Picture;

use crate::state::Tab;
use crate::state::scenarios::Line::{Act, Count, Exec, Run, Until};
use crate::state::scenarios::{Scenario, Stop};

pub(crate) const GUIDED: &str = "Guided, on a separate cluster";
pub(crate) const PRESETS: &str = "On your cluster";
pub(crate) const STOP: &str = "Stop";
pub(crate) const STOPS: &str = "Steps of the scenario";
pub(crate) const MOVING: &str = "Running to the next step…";
pub(crate) const LOST: &str = "The cluster did not reach the next step. You may have changed \
     something that it needs: start the scenario again.";
pub(crate) const BACK: &str = "Back";
pub(crate) const NEXT: &str = "Next";
pub(crate) const AGAIN: &str = "Again";
pub(crate) const TRY: &str = "Try it yourself";
pub(crate) const RESUME: &str = "Back to the scenario";
pub(crate) const CLOSE: &str = "Exit";
pub(crate) const NO_SCENARIO: &str = "There is no such scenario. Choose one under Scenarios.";

pub(crate) fn heading(title: &str) -> String {
    format!("Scenario: {title}")
}

/// The defaults of a stop.
const PLAIN: Stop =
    Stop { script: &[], title: "", text: "", nodes: "", tab: Tab::Logs, outputs: 0 };

/// Which stop of how many.
pub(crate) fn stop(number: usize, all: usize) -> String {
    format!("{number} of {all}")
}

const NEW_LEADER: &str =
    r#"{"state": {"nodes": [{"id": {"not": LEADER}, "up": true, "role": "leader"}]}}"#;
const ALL_AT_3: &str = r#"{"state": {"nodes": [{"id": 1, "revision": "3"},
    {"id": 2, "revision": "3"}, {"id": 3, "revision": "3"}]}}"#;

pub(crate) const ALL: [&Scenario; 9] = [
    &SPLIT_VOTE,
    &STALE_READ,
    &NO_MAJORITY,
    &CONFLICT,
    &SNAPSHOT,
    &LOST_DISK,
    &MEMBERS,
    &LEASE,
    &COMPACTED_WATCH,
];

const SPLIT_VOTE: Scenario = Scenario {
    id: "split-vote",
    title: "Split vote",
    about: "Two nodes ask for votes at the same moment, and neither gets a majority.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[Act(r#"{"crash": LEADER}"#), Run(400)],
            title: "The leader has crashed",
            text: "Node LEADER, the leader, has crashed. Nodes ONE and OTHER each wait for a \
                   random election timeout before they campaign. Next, both time out at the same \
                   moment.",
            nodes: "LEADER",
            ..PLAIN
        },
        Stop {
            script: &[Act(r#"{"elect": ONE}"#), Act(r#"{"elect": OTHER}"#), Run(60)],
            title: "Two candidates, no winner",
            text: "Nodes ONE and OTHER both campaign in term TERM. Each has used its one vote on \
                   itself, so each rejects the other. Neither gets two of three votes, and writes \
                   have to wait.",
            nodes: "ONE OTHER",
            ..PLAIN
        },
        Stop {
            script: &[Until(NEW_LEADER), Run(100)],
            title: "The next election succeeds",
            text: "Each candidate waits for a new random timeout. Node NEW timed out first, \
                   campaigned in term TERM, and won the other vote. Random timeouts make repeated \
                   split votes rare.",
            nodes: "NEW",
            ..PLAIN
        },
    ],
};

const STALE_READ: Scenario = Scenario {
    id: "stale-read",
    title: "Stale read",
    about: "An isolated node returns a stale value, if the client allows it.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Exec("", "put colour red"),
                Run(300),
                Act(r#"{"isolate": ONE}"#),
                Exec("LEADER", "put colour blue"),
                Run(300),
            ],
            title: "One node has missed a write",
            text: "All nodes had `colour=red` when node ONE was isolated. The other two are a \
                   majority and have committed `colour=blue`, but node ONE never received it.",
            nodes: "ONE",
            ..PLAIN
        },
        Stop {
            script: &[Exec("ONE", "get colour --consistency=s"), Run(200)],
            title: "A serializable read is stale",
            text: "Node ONE serves a serializable read from its own copy, and returns `red`. Such \
                   a read is fast and needs no leader, but its value can be stale.",
            nodes: "ONE",
            outputs: 1,
            ..PLAIN
        },
        Stop {
            script: &[Exec("ONE", "get colour --command-timeout=2s"), Run(2_500)],
            title: "A linearizable read times out",
            text: "For a linearizable read, node ONE must ask the leader, which it cannot reach. \
                   It returns nothing rather than a stale value, and the client times out.",
            nodes: "ONE",
            outputs: 1,
            ..PLAIN
        },
        Stop {
            script: &[
                Act(r#"{"heal": true}"#),
                Until(ALL_AT_3),
                Exec("ONE", "get colour"),
                Run(500),
            ],
            title: "The node catches up",
            text: "The network has healed. Node ONE has received the entry that it missed, and \
                   now returns `blue`.",
            nodes: "ONE",
            outputs: 1,
            ..PLAIN
        },
    ],
};

const LOST_DISK: Scenario = Scenario {
    id: "lost-disk",
    title: "Lost disk",
    about: "A node loses all its data, and gets it back from the others.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[Exec("", "put fruit apple"), Run(300), Act(r#"{"lose_disk": ONE}"#), Run(30)],
            title: "A disk is wiped",
            text: "Node ONE has lost its log and its keys, but the other two are a majority and \
                   have all the data. Node ONE must not simply restart: it has also forgotten its \
                   vote and the entries that it acknowledged.",
            nodes: "ONE",
            ..PLAIN
        },
        Stop {
            script: &[Until(r#"{"state": {"nodes": [{"id": ONE, "up": true}]}}"#), Run(40)],
            title: "It rejoins as a new member",
            text: "The old member was removed, and a new one was added in its place. It starts as \
                   a learner, which copies the log but does not vote.",
            nodes: "ONE",
            ..PLAIN
        },
        Stop {
            script: &[
                Until(
                    r#"{"state": {"nodes": [{"id": ONE, "role": "follower", "revision": "2"}]}}"#,
                ),
                Exec("ONE", "get fruit --consistency=s"),
                Run(300),
            ],
            title: "All data is back",
            text: "Node ONE has caught up and was promoted to a voter. Its own copy has \
                   `fruit=apple` again.",
            nodes: "ONE",
            outputs: 1,
            ..PLAIN
        },
    ],
};

const LEASE: Scenario = Scenario {
    id: "lease",
    title: "Lease across a failover",
    about: "A client dies, then the leader: the lease expires later than it would have.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Act(r#"{"add_client": {"name": "web", "node": ONE,
                    "does": {"register": {"key": "/web", "value": "up", "ttl": 6}}}}"#),
                Until(r#"{"clients": [{"id": 11, "status": "registered"}]}"#),
                Run(2_500),
            ],
            title: "A client keeps its lease alive",
            text: "The client web has attached the key `/web` to a lease of 6 seconds, and renews \
                   it with keep-alives. While the key exists, others know that the client is \
                   alive.",
            tab: Tab::Picture(Picture::Leases),
            ..PLAIN
        },
        Stop {
            script: &[Act(r#"{"crash": 11}"#), Run(4_000)],
            title: "The client is dead, but its key remains",
            text: "The client crashed 4 seconds ago, so nothing renews its lease. The leader \
                   tracks the remaining time, and the lease has not expired yet.",
            tab: Tab::Picture(Picture::Leases),
            ..PLAIN
        },
        Stop {
            script: &[Act(r#"{"crash": LEADER}"#), Until(NEW_LEADER), Run(300)],
            title: "The new leader resets the lease",
            text: "Node LEADER has crashed, and node NEW is now the leader. It does not know when \
                   the lease was last renewed, so it grants the full 6 seconds again, plus an \
                   election timeout: a lease may expire late, but never early.",
            nodes: "NEW",
            tab: Tab::Picture(Picture::Leases),
            ..PLAIN
        },
        Stop {
            script: &[Until(r#"{"keys": {"key": "/web", "count": 0}}"#), Run(100)],
            title: "The lease expires",
            text: "Node NEW has revoked the lease, which deletes `/web` on all nodes. The \
                   failover delayed that by a few seconds.",
            nodes: "NEW",
            tab: Tab::Picture(Picture::Leases),
            ..PLAIN
        },
    ],
};

const COMPACTED_WATCH: Scenario = Scenario {
    id: "compacted-watch",
    title: "Compacted watch",
    about: "A client asks for changes that are no longer stored.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Exec("", "put colour red"),
                Run(200),
                Exec("", "put colour green"),
                Run(200),
                Exec("", "put colour blue"),
                Run(200),
                Exec("", "watch colour --rev=2"),
                Run(200),
            ],
            title: "A watch can start in the past",
            text: "Three writes created revisions 2, 3 and 4. A watch from revision 2 receives \
                   all three, although they happened before it started: etcd keeps old revisions.",
            tab: Tab::Picture(Picture::Watchers),
            ..PLAIN
        },
        Stop {
            script: &[Exec("", "compaction 4"), Run(300)],
            title: "Compaction discards old revisions",
            text: "Old revisions take space, so they are compacted from time to time. Everything \
                   before revision 4 is gone, but the current value is still `blue`.",
            tab: Tab::Picture(Picture::Revisions),
            ..PLAIN
        },
        Stop {
            script: &[Exec("", "watch colour --rev=2"), Run(300)],
            title: "The same watch now fails",
            text: "A second client asks for the changes since revision 2. They no longer exist, \
                   so its watch is cancelled with an error rather than skipping them silently.",
            tab: Tab::Picture(Picture::Revisions),
            outputs: 1,
            ..PLAIN
        },
        Stop {
            script: &[
                Exec("", "get colour -w json"),
                Run(200),
                Exec("", "watch colour --rev=5"),
                Run(200),
                Exec("", "put colour white"),
                Run(200),
            ],
            title: "The client lists, then watches",
            text: "It reads the current value, sees revision 4 in the response, and watches from \
                   revision 5. It therefore misses no later change, such as `white`.",
            tab: Tab::Picture(Picture::Watchers),
            ..PLAIN
        },
    ],
};

const MEMBERS: Scenario = Scenario {
    id: "members",
    title: "Add and remove a member",
    about: "A fourth node joins, and the leader leaves.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Exec("", "put fruit apple"),
                Run(200),
                Act(r#"{"add_node": true}"#),
                Until(r#"{"state": {"nodes": [{"id": 4, "up": true, "role": "learner"}]}}"#),
            ],
            title: "A new node starts as a learner",
            text: "Node 4 has joined as a learner: it copies the log but does not vote. As a \
                   voter, it would count towards the majority before it has any data.",
            nodes: "4",
            ..PLAIN
        },
        Stop {
            script: &[
                Until(r#"{"state": {"nodes": [{"id": 4, "role": "follower", "revision": "2"}]}}"#),
                Run(200),
            ],
            title: "Four voters need a majority of three",
            text: "Node 4 has caught up and was promoted. A majority of four is three, so the \
                   cluster still tolerates only one failure. The fourth voter adds no fault \
                   tolerance.",
            nodes: "4",
            ..PLAIN
        },
        Stop {
            script: &[
                Act(r#"{"remove_node": LEADER}"#),
                Until(
                    r#"{"state": {"nodes": [{"id": {"not": LEADER}, "up": true, "role": "leader"},
                        {"id": {"not": LEADER}, "leader": {"not": LEADER}}]}}"#,
                ),
                Run(1500),
            ],
            title: "The leader leaves",
            text: "Node LEADER first transferred its leadership to node NEW, so the cluster was \
                   only briefly without a leader. Then it was removed, and stopped.",
            nodes: "NEW",
            ..PLAIN
        },
    ],
};

const NO_MAJORITY: Scenario = Scenario {
    id: "no-majority",
    title: "A leader that cannot commit",
    about: "The leader is isolated, and still accepts a write.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Act(r#"{"isolate": LEADER}"#),
                Exec("LEADER", "put colour red --command-timeout=3s"),
                Run(200),
            ],
            title: "The write waits",
            text: "Node LEADER is isolated, but still considers itself the leader and has \
                   appended a write to its log. No other node can acknowledge the entry, so it \
                   stays pending and the client waits.",
            nodes: "LEADER",
            ..PLAIN
        },
        Stop {
            script: &[Until(NEW_LEADER), Exec("NEW", "put colour blue"), Run(180)],
            title: "Two leaders, but only one can commit",
            text: "The others elected node NEW in term TERM. It reaches a majority, so its write \
                   commits at once. Node LEADER has noticed nothing, but its entry can no longer \
                   be committed.",
            nodes: "LEADER NEW",
            ..PLAIN
        },
        Stop {
            script: &[
                Act(r#"{"heal": true}"#),
                Until(
                    r#"{"state": {"nodes": [
                        {"id": LEADER, "role": "follower", "revision": "2"}]}}"#,
                ),
                Run(1_800),
            ],
            title: "The old leader steps down",
            text: "The network has healed. Node LEADER has seen term TERM, follows node NEW, and \
                   has replaced its pending entry. All nodes have `colour=blue`, and the write of \
                   `red` has failed.",
            nodes: "LEADER",
            outputs: 2,
            ..PLAIN
        },
    ],
};

const CONFLICT: Scenario = Scenario {
    id: "log-conflict",
    title: "Log conflict and repair",
    about: "Two logs have different entries at the same indexes.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Exec("", "put /a 1"),
                Run(300),
                Act(r#"{"isolate": LEADER}"#),
                Exec("LEADER", "put /lost 1 --command-timeout=1s"),
                Run(100),
                Exec("LEADER", "put /lost 2 --command-timeout=1s"),
                Run(100),
            ],
            title: "Entries that only one node has",
            text: "Node LEADER is isolated and has appended two writes to its log. Look at the \
                   end of its row: no other node has these entries, and they are not committed.",
            nodes: "LEADER",
            ..PLAIN
        },
        Stop {
            script: &[Until(NEW_LEADER), Exec("NEW", "put /kept 1"), Run(300)],
            title: "Different entries at the same indexes",
            text: "Nodes ONE and OTHER have elected node NEW and committed entries of term TERM. \
                   These have the same indexes as the two pending writes, so the logs conflict \
                   there.",
            nodes: "LEADER NEW",
            ..PLAIN
        },
        Stop {
            script: &[
                Act(r#"{"heal": true}"#),
                Until(
                    r#"{"state": {"nodes": [
                        {"id": LEADER, "role": "follower", "revision": "3"}]}}"#,
                ),
                Run(200),
            ],
            title: "The leader's log wins",
            text: "Node NEW sent its entries with the index and term of the one before them. Node \
                   LEADER truncated its conflicting entries and took the leader's. Only \
                   uncommitted entries can be truncated.",
            nodes: "LEADER",
            ..PLAIN
        },
    ],
};

const SNAPSHOT: Scenario = Scenario {
    id: "snapshot",
    title: "A node far behind",
    about: "The log entries that a node needs are gone: it gets a snapshot instead.",
    snapshot_count: 5,
    stops: &[
        Stop {
            script: &[
                Exec("", "put count 1"),
                Run(200),
                Act(r#"{"crash": ONE}"#),
                Count(2, 20),
                // The leader keeps its entries while it still waits for an answer.
                Run(3_000),
            ],
            title: "The log is compacted",
            text: "Node ONE is down and has missed 19 writes. The other nodes discard old entries \
                   that they have applied. Here that happens every 5 entries; etcd's default is \
                   10,000.",
            nodes: "ONE",
            ..PLAIN
        },
        Stop {
            script: &[
                Act(r#"{"restart": ONE}"#),
                Until(r#"{"state": {"nodes": [{"id": ONE, "up": true, "revision": "21"}]}}"#),
                Run(100),
            ],
            title: "A snapshot replaces the entries",
            text: "Node ONE is back, but the leader no longer has the entries that it missed. The \
                   leader sent a snapshot of its data instead. Node ONE installed it, and follows \
                   the log from there.",
            nodes: "ONE",
            ..PLAIN
        },
    ],
};
