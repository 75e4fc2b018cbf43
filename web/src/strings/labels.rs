//! Labels, headings and hints: all static strings, grouped by the part of the UI that shows them.

/// The option that sends a command to any node.
pub(crate) const ANY_NODE: &str = "Any node";
pub(crate) const TARGET_NODE_LABEL: &str = "The node that receives the command";
pub(crate) const CLOSE: &str = "Close";

pub(crate) mod header {
    pub(crate) const LABORATORY: &str = "Laboratory";
    pub(crate) const OPEN_LABORATORY: &str = "Open in the laboratory";
    pub(crate) const NEW_TAB_LABORATORY: &str = "Open the laboratory";
    pub(crate) const NEW_TAB_TOOLTIP: &str = "Opens your own cluster in a new tab";
    pub(crate) const BACK_TO_LESSON: &str = "Back to the lesson";
    pub(crate) const UNSAVED: &str = "Not saved";
    pub(crate) const SCENARIOS: &str = "Scenarios";
    pub(crate) const SHARE: &str = "Share";
    pub(crate) const SETTINGS: &str = "Settings";
    pub(crate) const THEME: &str = "Theme";
    pub(crate) const SYSTEM: &str = "System";
    pub(crate) const LIGHT: &str = "Light";
    pub(crate) const DARK: &str = "Dark";
    pub(crate) const THEME_AUTO: &str = "Theme: system";
    pub(crate) const THEME_LIGHT: &str = "Theme: light";
    pub(crate) const THEME_DARK: &str = "Theme: dark";
    pub(crate) const PROJECTOR: &str = "Projector mode";
    pub(crate) const EXIT_PROJECTOR: &str = "Leave projector mode";
    pub(crate) const HELP: &str = super::keys::TITLE;
    pub(crate) const SKIP: &str = "Skip to the terminal";
}

pub(crate) mod banners {
    pub(crate) const VIOLATIONS: &str =
        "A guarantee of Raft or etcd was violated. This is a bug in Coracle:";
    pub(crate) const PLEASE_REPORT: &str = "Please save the experiment and send it to us.";
    pub(crate) const STOPPED: &str = "You can still read this page. Reload it to start again.";
    pub(crate) const TAKE_OVER: &str = "Use the saved data here";
    pub(crate) const TAKE_OVER_HINT: &str = "This stops the cluster in the other tab";
}

pub(crate) mod side_panel {
    pub(crate) const TITLE: &str = "Side panel";
}

pub(crate) mod time {
    pub(crate) const CONTROLS_LABEL: &str = "Time";
    pub(crate) const PLAY: &str = "Play (Space)";
    pub(crate) const PAUSE: &str = "Pause (Space)";
    pub(crate) const STEP_BACK: &str = "Previous event";
    pub(crate) const STEP_EVENT: &str = "Next event";
    pub(crate) const STEP_MESSAGE: &str = "Step to the next message";
    pub(crate) const SPEED: &str = "Speed";
    pub(crate) const SLOW_DOWN: &str = "Slow down for events";
    pub(crate) const HEARTBEATS: &str = "Show heartbeats";
    pub(crate) const RUNNING: &str = "Running";
    pub(crate) const PAUSED: &str = "Paused";
    pub(crate) const SLOW_MOTION: &str = "Slow motion";
    pub(crate) const FULL_SPEED: &str = "Max";
    pub(crate) const CLOCK: &str = "Virtual time since the start, in minutes and seconds";
}

pub(crate) mod experiment {
    pub(crate) const START_OVER: &str = "Start over";
    pub(crate) const SAME_SEED: &str = "Same seed";
    pub(crate) const NEW_SEED: &str = "New seed";
    pub(crate) const SEED: &str = "Seed";
    pub(crate) const SEED_HINT: &str =
        "The same seed and the same actions always give the same run";
    pub(crate) const NODES: &str = "Nodes at the start";
    pub(crate) const DISKS: &str = "Data";
    pub(crate) const IN_BROWSER: &str = "Saved in this browser";
    pub(crate) const IN_MEMORY: &str = "In memory only";
    pub(crate) const LINK: &str = "Copy a link to this moment";
    pub(crate) const SAVE: &str = "Save to a file";
    pub(crate) const LOAD: &str = "Open a file";
    pub(crate) const WHOLE_RUN: &str = "the whole run";
    pub(crate) const SAVED_WHOLE_RUN: &str = "The file has the whole run up to now, including what \
        follows this moment. A link ends at the moment that is shown.";
    pub(crate) const UNREADABLE: &str = "The file could not be read.";

    pub(crate) fn rejected_file(reason: &str) -> String {
        format!("Nothing was changed, because {reason}.")
    }

    pub(crate) const DOWNLOAD_BLOCKED: &str = "Your browser blocked the download.";
}

pub(crate) mod confirm_loss {
    pub(crate) struct Question {
        pub(crate) title: &'static str,
        pub(crate) explanation: &'static str,
        pub(crate) yes: &'static str,
    }

    pub(crate) const SHOW: &str = "Show that cluster";
    pub(crate) const CLUSTER: Question = Question {
        title: "Delete the data?",
        explanation: "This replaces the cluster, so everything in it is deleted. To come back to \
            it later, close this dialog and choose “Share”.",
        yes: "Delete it and continue",
    };
    pub(crate) const GUEST_WRITES: Question = Question {
        title: "Discard your writes?",
        explanation: "You have written in the cluster of a link or a scenario, which is not saved. \
            To keep it, choose “Share” there. Your own cluster is not affected.",
        yes: "Discard them and continue",
    };
}

pub mod stage {
    pub const TITLE: &str = "The cluster";
    pub(crate) const CLIENT: &str = "client";
    pub(crate) const STOPPED: &str = "The cluster is not running.";
    pub(crate) const CLICK_THE_LEADER: &str = " Click the leader.";
    pub(crate) const ACTIONS: &str = "Actions";
    pub(crate) const MESSAGES: &str = "Messages in flight";
    pub(crate) const PAUSE_TO_LIST: &str = "Pause to list them";
}

pub(crate) mod legend {
    pub(crate) const TIPS_TITLE: &str = "Break something";
    pub(crate) const TIPS: [&str; 5] = [
        "Click a node to crash it, pause it or corrupt its disk.",
        "Draw a line across the ring to partition the network.",
        "Click a link to cut it or slow it down. Dragging from one node to another cuts their \
         link, and dragging again repairs it.",
        "Pause, then click a message to drop or delay it.",
        "Drag the timeline to go back, and share a link to that moment.",
    ];
    pub(crate) const TITLE: &str = "Legend";
    pub(crate) const ITEMS: [&str; 5] = [
        "The leader is filled, a candidate has a heavy outline, and a learner a dotted one. Each \
         node shows the last write that it has applied.",
        "The arc around a node is its election timer: it fills up while the leader is silent. \
         “t3” is term 3.",
        "A leader counts the voters that have acknowledged its oldest pending entry. The line in \
         the logs marks the highest commit index. An entry stays dashed until its own node knows \
         that it is committed.",
        "A grey dot is a heartbeat. Other messages have a label if there is room. A red cross is a \
         lost message.",
        "At normal speed, messages are too fast to see. They stay on screen a little longer than \
         they really take, and only some heartbeats are drawn.",
    ];
}

pub(crate) mod node {
    pub(crate) const CRASH: (&str, &str) =
        ("Crash", "Cuts the machine's power; the others notice only its silence (c)");
    pub(crate) const KILL: (&str, &str) =
        ("Kill", "Kills only the process; its connections close, so the others notice at once (k)");
    pub(crate) const RESTART: (&str, &str) = ("Restart", "Restarts from the data on its disk (c)");
    pub(crate) const PAUSE: (&str, &str) =
        ("Pause", "Freezes the process, like a long garbage collection pause (p)");
    pub(crate) const RESUME: (&str, &str) = ("Resume", "Continues where it was paused (p)");
    pub(crate) const ISOLATE: (&str, &str) = ("Isolate", "Cuts all its links (i)");
    pub(crate) const RECONNECT: (&str, &str) = ("Reconnect", "Repairs all its links");
    pub(crate) const ELECT: (&str, &str) =
        ("Campaign", "Starts an election without waiting for the timeout (e)");
    pub(crate) const TRANSFER: (&str, &str) =
        ("Make leader", "The leader transfers its leadership to this node (l)");
    pub(crate) const TRANSFER_FROM_LEADER: (&str, &str) =
        ("Transfer leadership", "To the voter with the most entries");
    pub(crate) const PROMOTE: (&str, &str) = ("Promote", "The learner becomes a voter (v)");
    pub(crate) const REMOVE: (&str, &str) = ("Remove", "Removes it from the cluster (Delete)");
    pub(crate) const MORE: &str = "More";
    pub(crate) const WIPE_DISK: (&str, &str) =
        ("Wipe", "Deletes all its data; it rejoins as a new member (d)");
    pub(crate) const TORN_WRITE: (&str, &str) = (
        "Torn write",
        "The last record of the log is only partly written, as after a power failure",
    );
    pub(crate) const CORRUPT_LOG: (&str, &str) =
        ("Corrupt", "Flips a bit in the middle of the log");
    pub(crate) const SELF_HEAL: (&str, &str) =
        ("Self-heal", "Flips a bit in the log, and the node repairs itself");
    pub(crate) const FILL_DISK: (&str, &str) = ("Fill", "Writes fail from now on (f)");
    pub(crate) const FREE_DISK: (&str, &str) = ("Free", "Writes work again (f)");
    pub(crate) const SLOW_DISK: (&str, &str) = ("Slow", "Each fsync takes 80 ms");
    pub(crate) const FAST_DISK: (&str, &str) = ("Fast", "Each fsync takes half a millisecond");
    pub(crate) const FAULTS: &str = "Faults and actions";
    pub(crate) const PROCESS: &str = "Process";
    pub(crate) const DISK: &str = "Disk";
    pub(crate) const CLOCK: &str = "Clock";
    pub(crate) const ROLE: &str = "Role";
    pub(crate) const NONE: &str = "none";
    pub(crate) const TERM: &str = "term";
    pub(crate) const VOTED_FOR: &str = "votedFor";
    pub(crate) const COMMITTED: &str = "commitIndex";
    pub(crate) const APPLIED: &str = "lastApplied";
    pub(crate) const NEXT_INDEX: &str = "nextIndex";
    pub(crate) const MATCH_INDEX: &str = "matchIndex";
    pub(crate) const LEADER: &str = "known leader";
    pub(crate) const VOTES_RECEIVED: &str = "votes received";
    pub(crate) const MEMBER: &str = "Member ID";

    /// The short descriptions in a node's menu.
    pub(crate) mod menu_hints {
        pub(crate) const CRASH: &str = "Stops it at once";
        pub(crate) const POWER_LOSS: &str = "Power loss: noticed by timeout";
        pub(crate) const KILL: &str = "kill -9: noticed at once";
        pub(crate) const RESTART: &str = "With the data on its disk";
        pub(crate) const PAUSE: &str = "Freezes the process";
        pub(crate) const RESUME: &str = "From where it was paused";
        pub(crate) const ISOLATE: &str = "Cuts all its links";
        pub(crate) const ELECT: &str = "Asks for votes now";
        pub(crate) const TRANSFER: &str = "Transfers leadership to it";
        pub(crate) const PROMOTE: &str = "The learner becomes a voter";
    }
}

pub(crate) mod link {
    pub(crate) const CUT: &str = "Cut";
    pub(crate) const BOTH: &str = "Both";
    pub(crate) const CUT_BOTH: &str = "Cut both directions";
    pub(crate) const SLOW: &str = "Slow down";
    pub(crate) const LOSSY: &str = "Lose 30% of messages";
    pub(crate) const REPAIR: &str = "Repair";
}

pub(crate) mod message {
    pub(crate) const DROP: &str = "Drop";
    pub(crate) const DELAY: &str = "Delay";
    pub(crate) const INSPECT: &str = "Inspect its fields";
    pub(crate) const PAUSED: &str = "Time is paused. ";
    pub(crate) const RESUME: &str = "Continue";
}

pub mod faults {
    pub const HEAL: &str = "Repair everything";
    pub(crate) const HEAL_HINT: &str =
        "Reconnects all links, restarts crashed nodes, and repairs disks and clocks (h)";
    pub(crate) const HEAL_NETWORK: &str = "Heal";
    pub(crate) const HEAL_NETWORK_HINT: &str = "Repairs all links. Crashed nodes stay down.";
    pub(crate) const PARTITION: &str = "Partition";
    pub(crate) const LEADER_IN_MINORITY: &str = "Leader in the minority";
    pub(crate) const LEADER_IN_MAJORITY: &str = "Leader in the majority";
    pub(crate) const CHOOSE_GROUP: &str = "Choose the nodes on one side";
    pub(crate) const APPLY_PARTITION: &str = "Apply";
    pub(crate) const DRAW_HINT: &str = "You can also draw a line across the ring.";
    pub(crate) const DRAW_ACROSS_HINT: &str =
        "To partition the network, draw a line all the way across the ring.";
    pub(crate) const NETWORK: &str = "Network";
    pub(crate) const ADD: &str = "Add a node";
    pub(crate) const ADD_NODE: &str = "Add a voter";
    pub(crate) const ADD_LEARNER: &str = "Add a learner";
    pub(crate) const REMOVE_NODE: &str = "Remove the last node";
    pub(crate) const DELAY: &str = "Latency";
    pub(crate) const JITTER: &str = "Jitter";
    pub(crate) const LOSS: &str = "Loss";
    pub(crate) const DUPLICATE: &str = "Duplicates";
}

/// The names and descriptions of the presets.
pub(crate) mod scenarios {
    pub(crate) const MINORITY: (&str, &str) = (
        "Leader without a majority",
        "Partitions the leader into the minority. It steps down after two election timeouts, and \
         the others elect a new leader.",
    );
    pub(crate) const MAJORITY: (&str, &str) = (
        "Followers isolated",
        "The leader keeps a majority: writes continue. The minority has stale data.",
    );
    pub(crate) const FLAPPING: (&str, &str) =
        ("Unstable leader", "Isolates the current leader and reconnects it, four times.");
    pub(crate) const ROLLING: (&str, &str) =
        ("Rolling restart", "Restarts the nodes one at a time, as in an upgrade.");
}

pub(crate) mod client {
    pub(crate) const REPAIR: &str = "Reconnect";
    pub(crate) const REMOVE: &str = "Remove";
    pub(crate) const OPERATION: &str = "Operation";
    pub(crate) const FREQUENT_ACTIONS: &str = "Frequent actions";
    pub(crate) const KEY_FIELD: &str = "key";
    pub(crate) const VALUE_FIELD: &str = "value";
    pub(crate) const WRITE: &str = "Write";
    pub(crate) const READ: &str = "Read";
    pub(crate) const READ_OPTIONS: &str = "Linearizable or serializable read";
    pub(crate) const LINEARIZABLE_READ: &str = "Linearizable read";
    pub(crate) const LATEST: &str = "Always the latest";
    pub(crate) const SERIALIZABLE_READ: &str = "Serializable read from node";
    pub(crate) const MAY_BE_STALE: &str = "Returns that node's own copy, which may be stale.";
    pub(crate) const MORE: &str = "More requests";
    pub(crate) const PUT_OR_GET: &str = "Put or get, with options";
    pub(crate) const LEASES: &str = "Lease";
    pub(crate) const LEASES_HINT: &str = "Grant, renew, revoke";
    pub(crate) const RUN: &str = "Run";
    pub(crate) const STOP: &str = "Stop (Ctrl-C)";
    pub(crate) const PUT: &str = "Put";
    pub(crate) const GET: &str = "Get";
    pub(crate) const DELETE: &str = "Delete";
    pub(crate) const TXN: &str = "Transaction";
    pub(crate) const WATCH: &str = "Watch";
    pub(crate) const GRANT: &str = "Grant";
    pub(crate) const KEEP_ALIVE: &str = "Keep alive";
    pub(crate) const REVOKE: &str = "Revoke";

    pub(crate) const KEY: &str = "Key";
    pub(crate) const VALUE: &str = "Value";
    pub(crate) const LEASE: &str = "Lease ID";
    pub(crate) const PREVIOUS: &str = "Also show the old value";
    pub(crate) const PREFIX: &str = "All keys that start with this";
    pub(crate) const CONSISTENCY: &str = "Consistency";
    pub(crate) const LINEARIZABLE: &str = "linearizable: always the latest value";
    pub(crate) const SERIALIZABLE: &str = "serializable: this node's copy, may be stale";
    pub(crate) const AT_REVISION: &str = "At revision";
    pub(crate) const FROM_REVISION: &str = "From revision";
    pub(crate) const SECONDS: &str = "Seconds";
    pub(crate) const ONCE: &str = "Only once";
    pub(crate) const TXN_IF: &str = "If key";
    pub(crate) const TXN_HAS: &str = "has";
    pub(crate) const TXN_VALUE: &str = "the value";
    pub(crate) const TXN_VERSION: &str = "the version (0: does not exist)";
    pub(crate) const TXN_REVISION: &str = "the revision";
    pub(crate) const TXN_EQUAL: &str = "equal to";
    pub(crate) const TXN_THEN: &str = "then put key";
    pub(crate) const TXN_THEN_VALUE: &str = "with value";
    pub(crate) const TXN_ELSE: &str = "else get key";
}

pub(crate) mod terminal {
    pub(crate) const PLACEHOLDER: &str = "Type any command";
    pub(crate) const TITLE: &str = "Terminal";
    pub(crate) const COMMAND_LINE: &str = "Command line";
    /// The hint text that goes before and after the example commands.
    pub(crate) const EXAMPLES_PREFIX: &str = "Type an etcdctl command, such as ";
    pub(crate) const EXAMPLES_SUFFIX: &str = ". Tab completes it, and ↑ recalls the last one.";
    pub(crate) const EXAMPLES: [&str; 3] =
        ["put greeting hello", "get greeting", "endpoint status --cluster -w table"];
    pub(crate) const PAUSED: &str = "Time is paused, so this command waits. Press ▶ to continue.";
    pub(crate) const STOP: &str = "stop";
    pub(crate) const OUTPUT: &str = "Commands and their output appear here.";
    pub(crate) const LARGE: &str = "Large terminal";
    pub(crate) const SHOW_ALL: &str = "Show all of it";
    pub(crate) const CANCELLED: &str =
        "This command was cancelled because a new experiment started.\n";
    pub(crate) const NO_COMMAND: &str = "Nothing was run: this is not an etcdctl command.";
    pub(crate) const WRITE_AFTER_FAILED_TXN: &str = "the transaction above failed, so this write \
        would run without its conditions. Type txn to start over, or repeat the line to run it \
        alone";
    pub(crate) const SUBSTITUTION_FAILED: &str =
        "the command in $(…) failed, so this one was not run.";
    pub(crate) const TOO_LONG: &str =
        "this text is too long for a pipe or a variable. Select less, for example with --limit.";
    pub(crate) const QUEUE_FULL: &str =
        "Error: too many commands are waiting. Paste these again later, or press Ctrl-C.";
    pub(crate) fn queue_dropped(count: usize) -> String {
        let commands = if count == 1 { "command was" } else { "commands were" };
        format!("{count} queued {commands} not run, because the page has left that cluster.")
    }

    pub(crate) const CHAIN_ABORTED: &str =
        "The command before && failed, so the remaining commands were not run.";

    pub(crate) const AWAITING_STDIN: &str = "This put is waiting for its value on standard \
        input: type the value, then press Enter and Ctrl-D.";
    pub(crate) const KEY_VALUE_SYNTAX_HINT: &str =
        "Separate the key and the value with a space, not \"=\": ";

    pub(crate) fn target_node_label(node: u8, revisions_behind: u64) -> String {
        match revisions_behind {
            0 => format!("at node {node}"),
            1 => format!("at node {node}, 1 revision behind"),
            count => format!("at node {node}, {count} revisions behind"),
        }
    }

    pub(crate) fn rejected(sentence: &str) -> String {
        format!("Error: {sentence}\nNothing was run.")
    }

    pub(crate) fn queued(count: usize) -> String {
        match count {
            1 => "1 more command is queued. Ctrl-C cancels it.".into(),
            _ => format!("{count} more commands are queued. Ctrl-C cancels them."),
        }
    }
}

pub(crate) mod feed {
    pub(crate) const TITLE: &str = "Events";
    pub(crate) const NEWEST: &str = "Newest ↑";
    pub(crate) const FILTER: &str = "Filter";
    pub(crate) const EMPTY: &str = "No events yet.";
    pub(crate) const NODE_FILTER_LABEL: &str = "Filter events by node";
    pub(crate) const ALL_NODES: &str = "All nodes";
    pub(crate) const ELECTIONS: &str = "Elections";
    pub(crate) const FAULTS: &str = "Faults";
    pub(crate) const LOG: &str = "Log";
    pub(crate) const CLIENTS: &str = "Clients";
    pub(crate) const DISK: &str = "Disk";
    pub(crate) const MESSAGES: &str = "Messages";
    pub(crate) const HEARTBEATS: &str = "Heartbeats";
}

pub(crate) mod keys {
    pub(crate) const TITLE: &str = "Legend, glossary and shortcuts";
    pub(crate) const SHORTCUTS: &str = "Keyboard shortcuts";
    pub(crate) const GLOSSARY: &str = "Glossary";
    pub(crate) const SHORTCUTS_NOTE: &str = "A letter alone starts a command in the terminal, and \
        Esc leaves the terminal. Select a node by its number to use its shortcuts. \
        On a Mac, Alt is the Option key.";
    pub(crate) const NO_NODE: &str = "Select a node first: press its number.";
    pub(crate) const NO_MESSAGE: &str = "No message is in flight. Press . for the next event.";

    /// The keyboard shortcuts and their descriptions.
    pub(crate) const ALL: [(&str, &str); 27] = [
        ("Space", "pause or continue"),
        (".", "next event"),
        (",", "next message"),
        ("[", "previous event"),
        ("Alt+S", "copy a link to this moment"),
        ("+  −", "faster, slower"),
        ("1 … 9", "select a node"),
        ("Alt+M", "select the next message in flight"),
        ("Enter", "open the selection's menu; Tab moves through it"),
        ("Alt+C", "crash or restart the node"),
        ("Alt+K", "kill its process"),
        ("Alt+P", "pause or resume the node"),
        ("Alt+I", "isolate the node"),
        ("Alt+A", "make the node campaign"),
        ("Alt+L", "transfer leadership to the node"),
        ("Alt+Z", "wipe the node's disk"),
        ("Alt+U", "fill the node's disk, or free it"),
        ("Alt+V", "promote a learner"),
        ("Alt+R", "remove the node from the cluster"),
        ("Alt+N", "add a node"),
        ("Alt+H", "repair everything"),
        ("Alt+B", "show or hide heartbeats"),
        ("Alt+T", "go to the terminal"),
        ("Alt+W", "open the form for a put"),
        ("Alt+X", "projector mode"),
        ("?", "show this list"),
        ("Esc", "close, or clear the selection"),
    ];
}
