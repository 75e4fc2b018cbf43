//! The ready-made scenarios: what happens in each, and what is said at each stop. `LEADER`, `ONE`,
//! `OTHER`, `NEW` and `TERM` stand for numbers, see [`Stop`].

use crate::state::Tab;
use crate::state::scenarios::Line::{Act, Count, Exec, Run, Until};
use crate::state::scenarios::{Scenario, Stop};

pub(crate) const HEADING: &str = "Ready-made scenarios";
pub(crate) const ABOUT: &str = "Each plays on a cluster of its own, and stops wherever there is \
     something to see. Your own cluster comes back when you close it.";
pub(crate) const MOVING: &str = "Time goes on to the next point of interest.";
pub(crate) const LOST: &str = "The cluster did not come to the next point of interest. You may \
     have changed something that it needs: start the scenario again.";
pub(crate) const NEXT: &str = "Next";
pub(crate) const AGAIN: &str = "Again";
pub(crate) const CLOSE: &str = "Close the scenario";
pub(crate) const EVENTS: &str = "What has happened since the last stop";
pub(crate) const NO_SCENARIO: &str = "There is no such scenario. Choose one under Network.";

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
    &LOST_DISK,
    &LEASE,
    &COMPACTED_WATCH,
    &MEMBERS,
    &NO_MAJORITY,
    &CONFLICT,
    &SNAPSHOT,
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
            text: "Node LEADER was the leader and has crashed. Nodes ONE and OTHER do not know it \
                   yet: each waits for a random time, and asks for votes if it hears from no \
                   leader until then. Next, both ask at the same moment.",
            tab: None,
        },
        Stop {
            script: &[Act(r#"{"elect": ONE}"#), Act(r#"{"elect": OTHER}"#), Run(60)],
            title: "Two candidates, and no winner",
            text: "Nodes ONE and OTHER both ask for votes in term TERM. A node has one vote in \
                   each term, and each has given it to itself, so each refuses the other. Two of \
                   three votes are needed: neither wins, and writes have to wait.",
            tab: None,
        },
        Stop {
            script: &[Until(NEW_LEADER), Run(100)],
            title: "The next try succeeds",
            text: "Each candidate goes on waiting for its random time. That of node NEW was over \
                   first: it asked again, in term TERM, and got the other vote too. Because the \
                   times are random, votes are seldom split twice.",
            tab: None,
        },
    ],
};

const STALE_READ: Scenario = Scenario {
    id: "stale-read",
    title: "Stale read",
    about: "A node that is cut off gives an old value, if the client allows it.",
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
            text: "First the colour was red on all nodes. Then all links of node ONE were cut, and \
                   a client wrote blue. The other two nodes are a majority, so the write \
                   succeeded. Node ONE does not know of it.",
            tab: None,
        },
        Stop {
            script: &[Exec("ONE", "get colour --consistency=s"), Run(200)],
            title: "A serializable read gives the old value",
            text: "Node ONE was asked with --consistency=s, and answered red. A serializable read \
                   asks no other node: it is fast and works without a leader, but the value can be \
                   old.",
            tab: Some(Tab::Terminal),
        },
        Stop {
            script: &[Exec("ONE", "get colour --command-timeout=2s"), Run(2_500)],
            title: "A linearizable read gives no answer",
            text: "This time node ONE was asked for the latest value. For that it has to ask the \
                   leader, which it cannot reach. It gives no answer instead of an old one, and \
                   the client gives up after two seconds.",
            tab: Some(Tab::Terminal),
        },
        Stop {
            script: &[
                Act(r#"{"heal": true}"#),
                Until(ALL_AT_3),
                Exec("ONE", "get colour"),
                Run(500),
            ],
            title: "After the repair the value is right",
            text: "The links are back. Node ONE has received the entry that it had missed, and \
                   answers blue.",
            tab: Some(Tab::Terminal),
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
            title: "A disk is gone",
            text: "Node ONE has lost its disk, with its log and its copy of the keys. Nothing is \
                   lost to clients: the other two nodes have the same data, and they are a \
                   majority. But node ONE must not simply start again with an empty disk: it has \
                   also forgotten for whom it voted and what it had promised to keep.",
            tab: None,
        },
        Stop {
            script: &[Until(r#"{"state": {"nodes": [{"id": ONE, "up": true}]}}"#), Run(40)],
            title: "It comes back as a new member",
            text: "The old member was removed from the cluster, and a new one was added in its \
                   place. It is a learner: it copies the data and has no vote yet.",
            tab: None,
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
            text: "Node ONE has copied everything and was given a vote. Its own copy has the fruit \
                   again.",
            tab: Some(Tab::Terminal),
        },
    ],
};

const LEASE: Scenario = Scenario {
    id: "lease",
    title: "Lease across a failover",
    about: "A client dies, then the leader: the lease ends later than it would have.",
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
            text: "The client web has written the key /web with a lease of 6 seconds, and renews \
                   the lease all the time. As long as the key is there, others know that the \
                   client lives.",
            tab: None,
        },
        Stop {
            script: &[Act(r#"{"crash": 11}"#), Run(4_000)],
            title: "The client is dead, and its key is still there",
            text: "The client crashed 4 seconds ago, so its lease is no longer renewed. The leader \
                   counts the time of leases, and has not seen the end of this one yet.",
            tab: Some(Tab::Keys),
        },
        Stop {
            script: &[Act(r#"{"crash": LEADER}"#), Until(NEW_LEADER), Run(300)],
            title: "The new leader starts the time again",
            text: "Node LEADER, which counted the time, has crashed, and node NEW leads now. It \
                   does not know when the lease was last renewed. So it gives the lease its full 6 \
                   seconds again: a lease may last too long, but it must never end too early.",
            tab: Some(Tab::Keys),
        },
        Stop {
            script: &[Until(r#"{"keys": {"key": "/web", "count": 0}}"#), Run(100)],
            title: "The lease ends, and the key with it",
            text: "This time is over as well: node NEW has ended the lease, and the key /web was \
                   deleted on all nodes. Others see that the client is gone, some seconds later \
                   than without the crash of the leader.",
            tab: Some(Tab::Keys),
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
            title: "A watch can begin in the past",
            text: "Three writes made the revisions 2, 3 and 4. A watch from revision 2 on gets all \
                   three changes, although they happened before it began: etcd stores old values \
                   too.",
            tab: Some(Tab::Terminal),
        },
        Stop {
            script: &[Exec("", "compaction 4"), Run(300)],
            title: "Old values are deleted",
            text: "Old values need room, so they are compacted from time to time. What was before \
                   revision 4 is gone; the colour itself is still blue.",
            tab: Some(Tab::Keys),
        },
        Stop {
            script: &[Exec("", "watch colour --rev=2"), Run(300)],
            title: "The same watch is refused",
            text: "A second client asks for the changes since revision 2. They no longer exist, \
                   and the client must not believe that it has seen them all: so its watch ends \
                   with an error.",
            tab: Some(Tab::Terminal),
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
            title: "What a client has to do then",
            text: "It reads the present value, whose answer says revision 4, and watches from the \
                   next revision on. So it misses no change that comes after.",
            tab: Some(Tab::Terminal),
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
            title: "A new node begins as a learner",
            text: "Node 4 was added. It is a learner: it copies the log and has no vote. If it had \
                   a vote at once, the cluster would count on a node that has no data yet.",
            tab: None,
        },
        Stop {
            script: &[
                Until(r#"{"state": {"nodes": [{"id": 4, "role": "follower", "revision": "2"}]}}"#),
                Run(200),
            ],
            title: "Four voters, and a majority of three",
            text: "Node 4 has caught up and was given a vote. A majority of four is three, so the \
                   cluster can lose one node, just as before. An even number of nodes makes it no \
                   safer.",
            tab: None,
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
            text: "A leader that is removed first hands over its leadership, here to node NEW. So \
                   the cluster was never without a leader for long. Then node LEADER was removed, \
                   and stopped.",
            tab: None,
        },
    ],
};

const NO_MAJORITY: Scenario = Scenario {
    id: "no-majority",
    title: "A leader that cannot commit",
    about: "The leader is cut off, and still takes a write.",
    snapshot_count: 0,
    stops: &[
        Stop {
            script: &[
                Act(r#"{"isolate": LEADER}"#),
                Exec("LEADER", "put colour red --command-timeout=3s"),
                Run(200),
            ],
            title: "The write waits",
            text: "All links of node LEADER to other nodes are cut. It still thinks that it leads, \
                   took a write, and put it into its log. But a write counts only when a majority \
                   has it, and no other node can confirm it: so the client waits.",
            tab: None,
        },
        Stop {
            script: &[Until(NEW_LEADER), Exec("NEW", "put colour blue"), Run(180)],
            title: "Two leaders, and one that counts",
            text: "The others heard from no leader and elected node NEW in term TERM. It reaches a \
                   majority, so a write there succeeds at once. Node LEADER has not noticed any of \
                   this: there are two leaders, but only one can commit.",
            tab: None,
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
            title: "The old leader gives way",
            text: "The links are back. Node LEADER has seen the newer term TERM, follows node NEW, \
                   and has replaced its own entry. The colour is blue on all nodes. The client \
                   that wrote red got an error: its write never happened.",
            tab: Some(Tab::Terminal),
        },
    ],
};

const CONFLICT: Scenario = Scenario {
    id: "log-conflict",
    title: "Log conflict and repair",
    about: "Two logs have different entries in the same place.",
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
            text: "Node LEADER is cut off and has added two writes to its log. Compare the logs: \
                   the entries at the end of its row are on no other node, and are not committed.",
            tab: None,
        },
        Stop {
            script: &[Until(NEW_LEADER), Exec("NEW", "put /kept 1"), Run(300)],
            title: "Other entries in the same place",
            text: "Nodes ONE and OTHER have elected node NEW, and have committed entries of term \
                   TERM. They have the same indexes as the two lost writes: in these places the \
                   logs contradict each other.",
            tab: None,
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
            title: "The newer term wins",
            text: "Node NEW sent its entries with the index and term of the one before them. Node \
                   LEADER found its own entries there, of an older term, removed them, and took \
                   those of node NEW. Only entries that were never committed can be removed.",
            tab: None,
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
            title: "The log does not grow for ever",
            text: "Node ONE is down, and 19 writes came after. The other nodes delete old log \
                   entries, since their keys contain what these changed. Here they do it after 5 \
                   entries, so that you can see it; etcd does it after 10,000.",
            tab: None,
        },
        Stop {
            script: &[
                Act(r#"{"restart": ONE}"#),
                Until(r#"{"state": {"nodes": [{"id": ONE, "up": true, "revision": "21"}]}}"#),
                Run(100),
            ],
            title: "All data instead of the entries",
            text: "Node ONE returns and needs the entries that it has missed. The leader no longer \
                   has all of them, so it sent a snapshot: a copy of all its data. Node ONE \
                   replaced its own data with it, and goes on from there with the log.",
            tab: None,
        },
    ],
};
