//! The words that need an explanation, and the search for them in a text.

/// Each word in all its forms, with its meaning.
const WORDS: &[(&[&str], &str)] = &[
    (
        &["term", "terms"],
        "A term is the time of one leader at most: each election begins a new term, with the next \
         number.",
    ),
    (
        &["leader", "leads", "leadership"],
        "The leader is the one node that takes writes and sends them to all others.",
    ),
    (
        &["follower", "followers"],
        "A follower copies the leader's log, and passes writes on to the leader.",
    ),
    (
        &["candidate", "candidates"],
        "A candidate is a node that asks the others for their votes, to become the leader.",
    ),
    (
        &["learner", "learners"],
        "A learner copies all data and has no vote: new nodes begin like this.",
    ),
    (
        &["majority", "quorum"],
        "More than half of the nodes that vote (a quorum). Two different majorities always share a \
         node, so they cannot decide different things.",
    ),
    (
        &["voters", "voter", "voting nodes"],
        "The nodes that elect leaders, and of which more than half must have a change before it \
         counts.",
    ),
    (
        &["votes", "vote", "voted for", "votes from"],
        "Each node has one vote in each term. A candidate with the votes of a majority becomes the \
         leader.",
    ),
    (
        &["election", "elections"],
        "When nodes hear from no leader for a while, one of them asks for votes to become the next \
         leader.",
    ),
    (
        &["committed", "commit", "commits"],
        "Committed: the entry is final. A leader commits an entry of its own term when a majority \
         has it on disk, and with it all earlier entries.",
    ),
    (
        &["applied", "applies"],
        "Applied: the node has carried out the log entry, so its keys contain the change.",
    ),
    (
        &["last entry", "log entries", "log entry", "entries", "entry"],
        "An entry is one change in the log. All nodes write the same entries in the same order.",
    ),
    (
        &["log", "logs"],
        "The log is the list of all changes in their order. Each node keeps a copy on its disk.",
    ),
    (
        &["revision", "revisions"],
        "The revision counts the changes of keys since the beginning: each write makes the next \
         one.",
    ),
    (&["version"], "The version of a key says how often it was written since it was created."),
    (
        &["snapshot", "snapshots"],
        "A snapshot is a copy of all data at one moment. It replaces the log entries before it.",
    ),
    (
        &["leases", "lease"],
        "A lease is a time limit for keys: when no client renews it in time, its keys are deleted.",
    ),
    (
        &["watches", "watch", "watcher", "watchers"],
        "A watch tells a client about each change of the keys that it names.",
    ),
    (
        &["heartbeats", "heartbeat"],
        "With heartbeats the leader tells the others, several times a second, that it is there.",
    ),
    (
        &["pre-vote"],
        "Before an election, a node asks whether it could win, to leave a working leader alone.",
    ),
    (
        &["member ID", "member", "members"],
        "A member is a node that belongs to the cluster. Its ID stays the same as long as it does.",
    ),
    (
        &["cluster"],
        "A cluster is a group of nodes with the same data, so that it survives when some fail.",
    ),
    (
        &["linearizable"],
        "A linearizable read always gives the latest value: the node first asks the leader.",
    ),
    (&["serializable"], "A serializable read gives what this one node has, which can be old."),
    (
        &["compacted", "compaction", "compact", "compacts"],
        "Compacted: old values from before a revision are deleted, to save space.",
    ),
    (
        &["random seed"],
        "The seed decides all that is left to chance here. The same seed and the same clicks give \
         the same run.",
    ),
    (
        &["jitter"],
        "Jitter: each message takes a little longer than the delay, by a random time up to this.",
    ),
    (&["Raft"], "Raft is the algorithm with which the nodes elect a leader and agree on one log."),
    (
        &["node", "nodes"],
        "A node is one running etcd server, with its own disk and its own copy of the data.",
    ),
    (
        &["transaction", "transactions"],
        "A transaction compares keys, and then runs one of two lists of requests. No other write \
         can come between these steps.",
    ),
    (
        &["prefix", "prefixes"],
        "A prefix is the beginning of a key. It selects all keys that begin with it.",
    ),
    (
        &["fencing token", "fencing tokens"],
        "A fencing token is a number that grows with each new holder of a lock. A resource that \
         checks it can refuse a former holder.",
    ),
    (
        &["lock", "locks"],
        "A lock lets one client at a time do a job. In etcd, the client with the oldest key under \
         the lock's name holds it.",
    ),
    (
        &["quota"],
        "The quota is the size limit of a node's database. Above it, etcd refuses new data.",
    ),
    (
        &["alarm", "alarms"],
        "An alarm is a problem that the cluster has recorded, such as a full database. It \
         restricts requests until an operator disarms it.",
    ),
    (
        &["defragment", "defragments", "defragmented", "defragmenting", "defragmentation"],
        "To defragment is to rewrite a node's database file without the space that compaction has \
         freed, so that the file shrinks.",
    ),
    (
        &["sync", "syncs", "synced", "fsync"],
        "To sync is to wait until the disk has really stored the data, so that it survives a \
         power cut.",
    ),
    (
        &["controller", "controllers"],
        "A controller is a program of Kubernetes that watches what is wanted, and changes what \
         exists until both agree.",
    ),
    (&["pod", "pods"], "A pod is one running copy of an application in Kubernetes."),
    (&["ReplicaSet", "ReplicaSets"], "A ReplicaSet tells Kubernetes how many equal pods must run."),
    (
        &["deployment", "deployments"],
        "A deployment tells Kubernetes which version of an application must run, and in how many \
         pods.",
    ),
    (&["API server"], "The API server is the only part of Kubernetes that reads and writes etcd."),
    (
        &["TTL", "time to live"],
        "The TTL (time to live) is the number of seconds that a lease lasts without being \
         renewed.",
    ),
    (
        &["partition", "partitions"],
        "In a partition, the network is split: some nodes run but cannot reach the others.",
    ),
    (
        &["election timeout"],
        "The election timeout is how long a follower waits without hearing from a leader before \
         it tries to become the leader.",
    ),
    (&["stale"], "Stale data was right earlier, but has been changed since."),
    (
        &["checksum", "checksums"],
        "A checksum is a number computed from data and stored with it. It shows whether the data \
         was damaged.",
    ),
    (
        &["progress notice", "progress notices", "progress notification"],
        "A progress notice tells a watcher that it has received all events up to a revision.",
    ),
];

/// All words in their first forms, with their meanings.
pub(crate) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    WORDS.iter().map(|(forms, meaning)| (forms[0], *meaning))
}

/// The meaning of a word in any of its forms.
pub(crate) fn meaning(word: &str) -> Option<&'static str> {
    entry(word).map(|(_, meaning)| meaning)
}

/// The first form and the meaning of a word in any of its forms.
pub(crate) fn entry(word: &str) -> Option<(&'static str, &'static str)> {
    let has = |forms: &[&str]| forms.iter().any(|form| form.eq_ignore_ascii_case(word));
    WORDS.iter().find(|(forms, _)| has(forms)).map(|(forms, meaning)| (forms[0], *meaning))
}

/// A piece of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Piece<'a> {
    Plain(&'a str),
    /// A word with an explanation.
    Word(&'a str),
}

/// Splits a text at the first occurrence of each word.
pub(crate) fn split(text: &str) -> Vec<Piece<'_>> {
    // Almost every caption names a node, and the picture beside it shows what that is.
    split_at(text, &|word| word != "node")
}

/// The same for the words whose first form `is_wanted`.
pub(crate) fn split_at<'a>(text: &'a str, is_wanted: &dyn Fn(&str) -> bool) -> Vec<Piece<'a>> {
    let mut found: Vec<(usize, usize)> = Vec::new();
    let lower = text.to_ascii_lowercase();
    for (forms, _) in WORDS.iter().filter(|(forms, _)| is_wanted(forms[0])) {
        let places = forms.iter().filter_map(|form| find(&lower, &form.to_ascii_lowercase()));
        found.extend(places.min_by_key(first_and_longest));
    }
    // If words overlap, the one that begins first is used, or the longer one.
    found.sort_unstable_by_key(first_and_longest);
    let mut pieces = Vec::new();
    let mut done = 0;
    for (start, end) in found {
        if start < done {
            continue;
        }
        if start > done {
            pieces.push(Piece::Plain(&text[done..start]));
        }
        pieces.push(Piece::Word(&text[start..end]));
        done = end;
    }
    if done < text.len() {
        pieces.push(Piece::Plain(&text[done..]));
    }
    pieces
}

/// The key for sorting ranges by their beginnings, with longer ranges first.
fn first_and_longest((start, end): &(usize, usize)) -> (usize, usize) {
    (*start, usize::MAX - end)
}

/// Finds a word in a text, but not a part of another word. Returns the range of its bytes.
fn find(text: &str, word: &str) -> Option<(usize, usize)> {
    let is_part = |character: char| character.is_alphanumeric() || character == '-';
    // "Watch" is etcd's term only as a noun.
    let is_verb = |start: usize| {
        let before = text[..start].split_whitespace().next_back().unwrap_or_default();
        word == "watch"
            && text != word
            && !["a", "the", "each", "one", "no", "this", "its", "your", "new"].contains(&before)
    };
    text.match_indices(word).map(|(start, found)| (start, start + found.len())).find(
        |(start, end)| {
            !text[..*start].ends_with(is_part)
                && !text[*end..].starts_with(is_part)
                && !is_verb(*start)
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_words_are_found_once() {
        let words = |text| {
            let words = split(text).into_iter().filter_map(|piece| match piece {
                Piece::Word(word) => Some(word),
                Piece::Plain(_) => None,
            });
            words.collect::<Vec<_>>()
        };
        let caption = "Node 1 is the leader of term 2. The leader determines the last entry.";
        assert_eq!(words(caption), ["leader", "term", "last entry"]);
        assert_eq!(words("A pre-vote, logged."), ["pre-vote"]);
        assert_eq!(words("Über Leases: raft"), ["Leases", "raft"]);
        assert_eq!(words(""), [""; 0]);
        let whole: String = split(caption)
            .into_iter()
            .map(|piece| match piece {
                Piece::Plain(text) | Piece::Word(text) => text,
            })
            .collect();
        assert_eq!(whole, caption);
    }

    #[test]
    fn watch_is_explained_only_as_a_noun() {
        assert!(
            split("Crash it, and watch the others.").iter().all(|it| *it != Piece::Word("watch"))
        );
        assert!(split("Start a watch.").contains(&Piece::Word("watch")));
    }

    #[test]
    fn every_form_of_a_word_has_its_meaning() {
        for (forms, expected) in WORDS {
            for form in *forms {
                assert_eq!(meaning(form), Some(*expected), "{form}");
                assert_eq!(split_at(form, &|_| true), [Piece::Word(form)]);
            }
        }
    }
}
