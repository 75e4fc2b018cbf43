//! Labels, headings and hints: all texts without variable parts, in the order of the parts of the
//! page.

/// A choice of a node, where it does not matter which one.
pub(crate) const ANY_NODE: &str = "any node";
pub(crate) const WHICH_NODE: &str = "Which node gets the command";
pub(crate) const CLOSE: &str = "Close";

pub(crate) mod header {
    pub(crate) const DISKS_IN_BROWSER: &str = "Data: saved";
    pub(crate) const DISKS_IN_MEMORY: &str = "Data: in memory";
    pub(crate) const THEME_AUTO: &str = "Colours: as the system has them";
    pub(crate) const THEME_LIGHT: &str = "Colours: light";
    pub(crate) const THEME_DARK: &str = "Colours: dark";
    pub(crate) const PROJECTOR: &str = "Large, for a projector";
    pub(crate) const PROJECTOR_HINT: &str = "Large, for a projector (x)";
    pub(crate) const HELP: &str = "Keyboard shortcuts";
    pub(crate) const HELP_HINT: &str = "Keyboard shortcuts (?)";
    pub(crate) const ALL_TOOLS: &str = "All tools";
    pub(crate) const SIZE: &str = "Start over with this number of nodes";
    pub(crate) const SCENARIOS: &str = "Scenarios";
    pub(crate) const SKIP: &str = "Skip to the terminal";
}

pub(crate) mod banners {
    pub(crate) const VIOLATIONS: &str =
        "A promise of Raft or etcd was broken. This is a bug in Coracle:";
    pub(crate) const PLEASE_REPORT: &str = "Please save the experiment and send it to us.";
    pub(crate) const STOPPED: &str = "You can still read this page. Reload it to start again.";
    pub(crate) const TAKE_OVER: &str = "Use the saved data here";
    pub(crate) const TAKE_OVER_HINT: &str = "This stops the cluster in the other tab";
}

pub(crate) mod tabs {
    pub(crate) const ALL: &str = "Panels";
    pub(crate) const INSPECT: &str = "Inspect";
    pub(crate) const CLIENT: &str = "Client";
    pub(crate) const FAULTS: &str = "Network";
    pub(crate) const KEYS: &str = "Keys";
    pub(crate) const TERMINAL: &str = "Terminal";
    pub(crate) const FEED: &str = "Events";
}

pub(crate) mod time {
    pub(crate) const ALL: &str = "Time";
    pub(crate) const PLAY: &str = "Continue (Space)";
    pub(crate) const PAUSE: &str = "Pause (Space)";
    pub(crate) const PLAY_WORD: &str = "Continue";
    pub(crate) const PAUSE_WORD: &str = "Pause";
    pub(crate) const STEP_WORD: &str = "Step";
    pub(crate) const STEP_EVENT: &str = "Next event";
    pub(crate) const STEP_EVENT_HINT: &str = "Continue to the next event, then pause (.)";
    pub(crate) const STEP_MESSAGE: &str = "Next message";
    pub(crate) const STEP_MESSAGE_HINT: &str =
        "Continue until the next message arrives, then pause (,)";
    pub(crate) const SPEED: &str = "Speed";
    pub(crate) const SLOW_MOTION: &str = "slow motion";
    pub(crate) const FULL_SPEED: &str = "full";
    pub(crate) const CLOCK: &str =
        "Time in the cluster since the start: minutes, seconds, microseconds";
}

pub(crate) mod dock {
    pub(crate) const TITLE: &str = "Frequent commands";
    pub(crate) const CLIENT: &str = "Client";
    pub(crate) const KEY: &str = "key";
    pub(crate) const VALUE: &str = "value";
    pub(crate) const WRITE: &str = "Write";
    pub(crate) const READ: &str = "Read";
    pub(crate) const WHICH_NODE: &str = "Which node gets the write or the read";
    pub(crate) const NETWORK: &str = "Network";
    pub(crate) const SPLIT: &str = "Split";
    pub(crate) const SPLIT_HINT: &str = "Cuts the links between a majority and the other nodes";
    pub(crate) const HEAL: &str = "Heal";
}

pub(crate) mod experiment {
    pub(crate) const TITLE: &str = "Experiment";
    pub(crate) const SEED: &str = "Random seed";
    pub(crate) const SEED_HINT: &str =
        "The same seed and the same clicks always give the same experiment";
    pub(crate) const NODES: &str = "Nodes";
    pub(crate) const DISKS: &str = "Data";
    pub(crate) const IN_BROWSER: &str = "saved in this browser";
    pub(crate) const IN_MEMORY: &str = "in memory only";
    pub(crate) const AGAIN: &str = "Start over";
    pub(crate) const AGAIN_HINT: &str = "Start over with this seed";
    pub(crate) const NEW_SEED: &str = "New seed";
    pub(crate) const NEW_SEED_HINT: &str = "Start over with a new random seed";
    pub(crate) const SAVE: &str = "Save";
    pub(crate) const SAVE_HINT: &str = "Save the experiment to a file";
    pub(crate) const LOAD: &str = "Load";
    pub(crate) const LOAD_HINT: &str = "Load an experiment from a file";
    pub(crate) const UNREADABLE: &str = "The file could not be read.";
    pub(crate) const NO_DOWNLOAD: &str = "The browser does not let this page save a file.";
}

pub(crate) mod consent {
    pub(crate) const TITLE: &str = "Delete the data?";
    pub(crate) const WHY: &str = "A new experiment begins with empty disks: \
         everything that the cluster has stored is deleted. Save the experiment first if you want \
         to come back to it.";
    pub(crate) const YES: &str = "Delete it and continue";
}

pub mod stage {
    pub const TITLE: &str = "The cluster";
    pub(crate) const CLIENT: &str = "client";
    pub(crate) const STOPPED: &str = "The cluster is not running.";
    pub(crate) const CLICK_THE_LEADER: &str = " Click the leader.";
    pub(crate) const ACTIONS: &str = "Actions";
    pub(crate) const UNDER_WAY: &str = "On the way:";
    pub(crate) const MESSAGES: &str = "Messages on the way";
}

pub(crate) mod legend {
    pub(crate) const HEARTBEATS: &str = "Heartbeats";
    pub(crate) const SLOW_MOTION: &str = "Slow motion";
    pub(crate) const SLOW_MOTION_HINT: &str =
        "Time slows down while a write or an election passes through the cluster";
    pub(crate) const TITLE: &str = "What the picture shows";
    pub(crate) const SENTENCES: [&str; 4] = [
        "The leader is filled, a candidate has a heavy outline, and a learner a dotted one.",
        "The arc around a node grows while it hears from no leader. When it is complete, the node \
         asks for votes. “t3” is term 3.",
        "A grey dot is a heartbeat, and a hollow dot is an answer. Other messages have a label if \
         there is room. A red cross is a lost message.",
        "At normal speed, messages are too fast to see. They are drawn a little longer than they \
         travel, and only some heartbeats are drawn.",
    ];
}

pub(crate) mod inspector {
    pub(crate) const TITLE: &str = "Break something";
    /// Suggestions for first experiments, with their purposes.
    pub(crate) const IDEAS: [(&str, &str); 6] = [
        ("Click a node", " to crash it, pause it or damage its disk."),
        ("Click a link", " to cut it or to make it slow."),
        ("Drag", " from one node to another to cut the link between them."),
        ("Slow time down", ", then click a message to drop it."),
        ("Write a value", " with the client and watch where it goes."),
        ("Play a scenario", " under Network: it stops and explains what you see."),
    ];
}

pub(crate) mod node {
    pub(crate) const ISOLATE: (&str, &str) = ("Cut off", "Cuts all its links (i)");
    pub(crate) const CRASH: (&str, &str) =
        ("Crash", "Stops the machine at once; the others notice only its silence (c)");
    pub(crate) const RESTART: (&str, &str) = ("Start again", "With the data on its disk (c)");
    pub(crate) const PAUSE: (&str, &str) =
        ("Pause", "The process stands still for a while, as in a long garbage collection (p)");
    pub(crate) const RESUME: (&str, &str) = ("Continue", "From where it was paused (p)");
    pub(crate) const ELECT: (&str, &str) =
        ("Ask for votes", "It starts an election now, without waiting (e)");
    pub(crate) const TRANSFER: (&str, &str) =
        ("Make it the leader", "The present leader hands over to it (l)");
    pub(crate) const PROMOTE: (&str, &str) = ("Give it a vote", "The learner becomes a voter (v)");
    pub(crate) const REMOVE: (&str, &str) =
        ("Remove from the cluster", "The others no longer count it as a member (Delete)");
    pub(crate) const MORE: &str = "More";
    pub(crate) const DISK_AND_CLOCK: &str = "Disk and clock";
    pub(crate) const LOSE_DISK: (&str, &str) =
        ("Lose the disk", "All its data is gone; it joins again as a new member (d)");
    pub(crate) const TEAR_LOG: (&str, &str) =
        ("Cut off the log's end", "The last record is written only in part, as in a power failure");
    pub(crate) const CORRUPT_LOG: (&str, &str) =
        ("Damage the log", "One bit in the middle of the log changes");
    pub(crate) const DAMAGE_DISK: (&str, &str) =
        ("Damage, self-heal", "One bit of the log changes, and the node repairs itself");
    pub(crate) const FILL_DISK: (&str, &str) = ("Fill the disk", "Writes fail from now on (f)");
    pub(crate) const FREE_DISK: (&str, &str) = ("Free the disk", "Writes work again (f)");
    pub(crate) const SLOW_DISK: (&str, &str) =
        ("Slow the disk down", "Each write takes 80 ms to be safe on disk");
    pub(crate) const FAST_DISK: (&str, &str) =
        ("Make the disk fast again", "Each write takes half a millisecond");
    pub(crate) const CLOCK_FAST: (&str, &str) = ("Clock too fast", "1.5 times the true speed");
    pub(crate) const CLOCK_SLOW: (&str, &str) = ("Clock too slow", "Half the true speed");
    pub(crate) const CLOCK_RIGHT: (&str, &str) = ("Correct the clock", "The true speed again");
    pub(crate) const KNOWS: &str = "What it knows";
    pub(crate) const NONE: &str = "none";
    pub(crate) const TERM: &str = "term";
    pub(crate) const LEADER: &str = "leader";
    pub(crate) const VOTED_FOR: &str = "voted for";
    pub(crate) const VOTES_FROM: &str = "votes from";
    pub(crate) const LAST_ENTRY: &str = "last entry";
    pub(crate) const COMMITTED: &str = "committed";
    pub(crate) const APPLIED: &str = "applied";
    pub(crate) const REVISION: &str = "revision";
    pub(crate) const MEMBER: &str = "member ID";
    pub(crate) const LINKS: &str = "Its links";

    /// The explanations in a node's menu.
    pub(crate) mod briefly {
        pub(crate) const CRASH: &str = "Stops it at once";
        pub(crate) const RESTART: &str = "With the data on its disk";
        pub(crate) const PAUSE: &str = "Stands still for a while";
        pub(crate) const RESUME: &str = "From where it stood still";
        pub(crate) const ISOLATE: &str = "Cuts all its links";
        pub(crate) const ELECT: &str = "Starts an election now";
        pub(crate) const TRANSFER: &str = "The leader hands over to it";
        pub(crate) const PROMOTE: &str = "The learner becomes a voter";
    }
}

pub(crate) mod link {
    pub(crate) const CUT: &str = "Cut";
    pub(crate) const SLOW: &str = "Slow (200 ms)";
    pub(crate) const VERY_SLOW: &str = "Very slow (2 s)";
    pub(crate) const LOSSY: &str = "Lose 30 % of messages";
    pub(crate) const MEND: &str = "Repair";
}

pub(crate) mod message {
    pub(crate) const DROP: &str = "Drop it";
    pub(crate) const DELAY: &str = "Delay by 100 ms";
    pub(crate) const DELAY_LONG: &str = "Delay by 1 s";
    pub(crate) const PAUSED: &str = "Time is paused. ";
    pub(crate) const RESUME: &str = "Continue";
}

pub mod faults {
    pub const HEAL: &str = "Repair everything";
    pub(crate) const HEAL_HINT: &str =
        "Reconnects all links, starts all nodes, repairs disks and clocks (h)";
    pub(crate) const ADD_NODE: &str = "Add a node";
    pub(crate) const ADD_NODE_HINT: &str = "It copies the data first and is then given a vote (n)";
    pub(crate) const ADD_LEARNER: &str = "Add a learner";
    pub(crate) const ADD_LEARNER_HINT: &str = "A node that copies the data and does not vote";
    pub(crate) const SCENARIOS: &str = "Try on this cluster";
    pub(crate) const STOP: &str = "Stop";
    pub(crate) const ALL_LINKS: &str = "All links";
    pub(crate) const DELAY: &str = "Delay";
    pub(crate) const JITTER: &str = "Jitter";
    pub(crate) const LOSS: &str = "Lost";
    pub(crate) const DUPLICATE: &str = "Sent twice";
}

/// The names and descriptions of the scenarios.
pub(crate) mod scenarios {
    pub(crate) const MINORITY: (&str, &str) = (
        "Leader without a majority",
        "Cuts the leader off from most nodes. It thinks it leads for two more election timeouts; \
         the others elect a new leader.",
    );
    pub(crate) const MAJORITY: (&str, &str) = (
        "Followers cut off",
        "The leader keeps a majority: writes go on. The nodes that are cut off have old data.",
    );
    pub(crate) const FLAPPING: (&str, &str) =
        ("Unstable leader", "Cuts the current leader off and reconnects it, four times.");
    pub(crate) const ROLLING: (&str, &str) =
        ("Rolling restart", "Restarts all nodes one after the other, as an upgrade does.");
}

pub(crate) mod client {
    pub(crate) const MEND: &str = "Mend its links";
    pub(crate) const REMOVE: &str = "Remove";
    pub(crate) const OPERATION: &str = "Operation";
    pub(crate) const SEND_TO: &str = "Send to";
    pub(crate) const RUN: &str = "Run";
    pub(crate) const STOP: &str = "Stop (Ctrl-C)";
    pub(crate) const PUT: &str = "Put";
    pub(crate) const GET: &str = "Get";
    pub(crate) const DELETE: &str = "Delete";
    pub(crate) const TXN: &str = "Transaction";
    pub(crate) const WATCH: &str = "Watch";
    pub(crate) const GRANT: &str = "Grant lease";
    pub(crate) const KEEP_ALIVE: &str = "Keep alive";
    pub(crate) const REVOKE: &str = "Revoke lease";

    pub(crate) const KEY: &str = "Key";
    pub(crate) const VALUE: &str = "Value";
    pub(crate) const LEASE: &str = "Lease ID";
    pub(crate) const PREVIOUS: &str = "Also show the old value";
    pub(crate) const PREFIX: &str = "All keys that start with this";
    pub(crate) const CONSISTENCY: &str = "Consistency";
    pub(crate) const LINEARIZABLE: &str = "linearizable: always the latest value";
    pub(crate) const SERIALIZABLE: &str = "serializable: this node's copy, perhaps old";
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
    /// The texts before and after the examples.
    pub(crate) const TRY: &str = "Type a command of etcdctl, for example ";
    pub(crate) const KEYS: &str = ". Tab completes it, ↑ brings back the last one.";
    pub(crate) const EXAMPLES: [&str; 3] =
        ["put greeting hello", "get greeting", "endpoint status --cluster -w table"];
    pub(crate) const PAUSED: &str = "Time is paused, so this command waits. Press ▶ to continue.";
    pub(crate) const STOP: &str = "stop";
    pub(crate) const OUTPUT: &str = "Commands and their output appear here.";
    pub(crate) const LARGE: &str = "Large terminal";
    pub(crate) const SHOW_ALL: &str = "Show all of it";
    pub(crate) const ABANDONED: &str = "A new experiment was started, which ended this command.\n";
    pub(crate) const NO_COMMAND: &str = "Nothing was run: this is not a command of etcdctl.";
    pub(crate) const STRAY_WRITE: &str = "the transaction above has ended with an error, so this \
                                          write would run without its conditions. Type txn to \
                                          begin again, or repeat the line to run it alone";
    pub(crate) const INNER_FAILED: &str = "the command in $(…) has failed, so this one is not run.";
    pub(crate) const TOO_LONG: &str =
        "this text is too long for a pipe or a variable. Select less, for example with --limit.";
    pub(crate) const QUEUE_FULL: &str =
        "Error: too many commands are waiting. Paste these again later, or press Ctrl-C.";
    pub(crate) const NOT_CONTINUED: &str =
        "The command before && has failed, so the remaining commands were not run.";

    pub(crate) fn refused(sentence: &str) -> String {
        format!("Error: {sentence}\nNothing was run.")
    }

    pub(crate) fn waiting(count: usize) -> String {
        match count {
            1 => "1 more command waits. Ctrl-C cancels it.".into(),
            _ => format!("{count} more commands wait. Ctrl-C cancels them."),
        }
    }
}

pub(crate) mod feed {
    pub(crate) const TITLE: &str = "Events";
    pub(crate) const NEWEST: &str = "Newest ↓";
    pub(crate) const EMPTY: &str = "No events yet.";
    pub(crate) const WHICH_NODE: &str = "Events of which node";
    pub(crate) const ALL_NODES: &str = "all nodes";
    pub(crate) const ELECTIONS: &str = "Elections";
    pub(crate) const FAULTS: &str = "Faults";
    pub(crate) const LOG: &str = "Log";
    pub(crate) const CLIENTS: &str = "Clients";
    pub(crate) const DISK: &str = "Disk";
    pub(crate) const MESSAGES: &str = "Messages";
    pub(crate) const HEARTBEATS: &str = "Heartbeats";
}

pub(crate) mod keys {
    pub(crate) const TITLE: &str = "Keyboard shortcuts";
    pub(crate) const WORDS: &str = "What the words mean";
    pub(crate) const POINTER: &str = "With the mouse or a finger: click a node, a link or a \
         message. Drag from one node to another to cut the link between them; drag again to repair \
         it. The keys for a node work after you have selected it with the keyboard. Otherwise, \
         letters begin a command in the terminal.";
    pub(crate) const NO_NODE: &str = "Select a node first: press its number.";
    pub(crate) const NO_MESSAGE: &str = "No message is on the way. Press . for the next event.";

    /// The keys and their functions.
    pub(crate) const ALL: [(&str, &str); 26] = [
        ("Space", "pause or continue"),
        (".", "next event"),
        (",", "next message"),
        ("[", "look back at the event before; . goes forward again"),
        ("s", "copy a link to the moment that is shown"),
        ("+  −", "faster, slower"),
        ("1 … 9", "select a node"),
        ("m", "select the next message on the way"),
        ("Enter", "open the actions of what is selected; Tab goes to their buttons"),
        ("c", "crash the node, or start it again"),
        ("p", "pause the node, or let it continue"),
        ("i", "cut all links of the node"),
        ("e", "let the node ask for votes"),
        ("l", "make the node the leader"),
        ("d", "delete the node's disk"),
        ("f", "fill the node's disk, or free it"),
        ("v", "give a learner a vote"),
        ("Delete", "remove the node from the cluster"),
        ("n", "add a node"),
        ("h", "repair everything"),
        ("b", "show or hide heartbeats"),
        ("t", "go to the terminal"),
        ("w", "go to the client's forms"),
        ("x", "make everything large, for a projector"),
        ("?", "show this list"),
        ("Esc", "close, or select nothing"),
    ];
}
