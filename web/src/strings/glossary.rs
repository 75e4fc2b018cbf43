//! The glossary's terms and definitions, and a search for those terms in UI text.

/// Each term in all its forms, canonical form first, with its definition.
const TERMS: &[(&[&str], &str)] = &[
    (
        &["term", "terms"],
        "A term is a numbered period with at most one leader. Each election starts a new term.",
    ),
    (
        &["leader", "leads", "leadership"],
        "The leader is the one node that takes writes and replicates them to the others.",
    ),
    (
        &["follower", "followers"],
        "A follower replicates the leader's log and forwards writes to the leader.",
    ),
    (
        &["candidate", "candidates"],
        "A candidate is a node that is asking the others to elect it leader.",
    ),
    (
        &["learner", "learners"],
        "A learner replicates the log but does not vote. New nodes start as learners.",
    ),
    (
        &["majority", "quorum"],
        "A majority, or quorum, is more than half of the voting nodes. Any two majorities \
         overlap, so they cannot make conflicting decisions.",
    ),
    (
        &["voters", "voter", "voting nodes"],
        "Voters are the nodes that elect the leader. A majority of them must store an entry \
         before it is committed.",
    ),
    (
        &["votes", "vote", "voted for", "votes from"],
        "Each node has one vote per term. A candidate with votes from a majority becomes the \
         leader.",
    ),
    (
        &["election", "elections"],
        "When a follower stops hearing from the leader, it starts an election: it asks the others \
         to vote for it.",
    ),
    (
        &["committed", "commit", "commits"],
        "A committed entry is final. A leader commits an entry from its own term once a majority \
         has it on disk, which also commits all earlier entries.",
    ),
    (
        &["applied", "applies"],
        "An entry is applied when the node has executed it, so that its keys reflect the change.",
    ),
    (
        &["last entry", "log entries", "log entry", "entries", "entry"],
        "An entry is one change in the log. All nodes write the same entries in the same order.",
    ),
    (
        &["log", "logs"],
        "The log is the ordered list of all changes. Each node keeps a copy on its disk.",
    ),
    (
        &["revision", "revisions"],
        "The revision is a counter for the whole store. Each write that changes keys increments \
         it.",
    ),
    (
        &["version"],
        "A key's version counts how many times it has been written since it was created.",
    ),
    (
        &["snapshot", "snapshots"],
        "A snapshot is a copy of all data at one moment. It replaces the log entries before it.",
    ),
    (
        &["leases", "lease"],
        "A lease gives keys a time limit. Unless a client renews it with keep-alives, it expires \
         and its keys are deleted.",
    ),
    (
        &["watches", "watch", "watcher", "watchers"],
        "A watch notifies a client of every change to a key or a range of keys.",
    ),
    (
        &["heartbeats", "heartbeat"],
        "A heartbeat is a message that the leader sends several times a second to show that it is \
         alive.",
    ),
    (
        &["pre-vote"],
        "Before an election, a node asks whether it could win, so that it does not disrupt a \
         healthy leader.",
    ),
    (
        &["member ID", "member", "members"],
        "A member is a node that belongs to the cluster. It keeps its ID for as long as it \
         remains a member.",
    ),
    (
        &["cluster"],
        "A cluster is a group of nodes that hold the same data, so that the data survives if some \
         of them fail.",
    ),
    (
        &["linearizable"],
        "A linearizable read always returns the latest value, because the node checks with the \
         leader first.",
    ),
    (&["serializable"], "A serializable read returns one node's local copy, which may be stale."),
    (
        &["compacted", "compaction", "compact", "compacts"],
        "Compaction discards the history before a given revision, to save space.",
    ),
    (
        &["random seed"],
        "The seed determines every random choice in the laboratory. The same seed and the same \
         clicks give the same run.",
    ),
    (&["jitter"], "Jitter is a random extra delay for each message, up to the given amount."),
    (
        &["Raft"],
        "Raft is the consensus algorithm that the nodes use to elect a leader and agree \
                 on one log.",
    ),
    (
        &["node", "nodes"],
        "A node is one running etcd server, with its own disk and its own copy of the data.",
    ),
    (
        &["transaction", "transactions"],
        "A transaction compares keys, and then runs one of two lists of requests. No other write \
         can come between these steps.",
    ),
    (&["prefix", "prefixes"], "A prefix selects all keys that start with it."),
    (
        &["fencing token", "fencing tokens"],
        "A fencing token is a number that increases with each new lock holder. A resource that \
         checks it can reject a former holder.",
    ),
    (
        &["lock", "locks"],
        "A lock lets one client at a time do a job. In etcd, the client with the oldest key under \
         the lock's name holds it.",
    ),
    (
        &["quota"],
        "The quota is the size limit of a node's database. Above it, etcd rejects new data.",
    ),
    (
        &["alarm", "alarms"],
        "An alarm is a problem that the cluster has recorded, such as a full database. It \
         restricts requests until an operator disarms it.",
    ),
    (
        &["defragment", "defragments", "defragmented", "defragmenting", "defragmentation"],
        "Defragmentation rewrites a node's database file to release the space freed by compaction.",
    ),
    (
        &["sync", "syncs", "synced", "fsync"],
        "A sync (fsync) waits until data is really on disk, so that it survives a power failure.",
    ),
    (
        &["controller", "controllers"],
        "A Kubernetes controller watches the desired state and changes the actual state until the \
         two match.",
    ),
    (&["pod", "pods"], "A pod is one running copy of an application in Kubernetes."),
    (
        &["ReplicaSet", "ReplicaSets"],
        "A ReplicaSet tells Kubernetes how many identical pods to run.",
    ),
    (
        &["deployment", "deployments"],
        "A deployment tells Kubernetes which version of an application to run, and in how many \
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
        "In a network partition, some nodes are running but cannot reach the others.",
    ),
    (
        &["election timeout"],
        "The election timeout is how long a follower waits without hearing from a leader before \
         it starts an election.",
    ),
    (&["stale"], "Stale data was once correct, but has since been overwritten."),
    (
        &["checksum", "checksums"],
        "A checksum is a number computed from data and stored with it. It reveals whether the \
         data is corrupt.",
    ),
    (
        &["progress notice", "progress notices", "progress notification"],
        "A progress notification tells a watcher that it has received all events up to a revision.",
    ),
];

/// All terms in canonical form, with their definitions.
pub(crate) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    TERMS.iter().map(|(forms, meaning)| (forms[0], *meaning))
}

/// The definition of a glossary term, given any of its forms.
pub(crate) fn definition(word: &str) -> Option<&'static str> {
    entry(word).map(|(_, meaning)| meaning)
}

/// Looks up a term in any of its forms, and returns its canonical form and its definition.
pub(crate) fn entry(word: &str) -> Option<(&'static str, &'static str)> {
    let has = |forms: &[&str]| forms.iter().any(|form| form.eq_ignore_ascii_case(word));
    TERMS.iter().find(|(forms, _)| has(forms)).map(|(forms, meaning)| (forms[0], *meaning))
}

/// A segment of a string that has been split at glossary terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextSegment<'a> {
    Plain(&'a str),
    /// A glossary term.
    Term(&'a str),
}

/// Splits a text at the first occurrence of each glossary term.
pub(crate) fn split(text: &str) -> Vec<TextSegment<'_>> {
    // Skip "node": almost every caption names one, and the picture shows what it is.
    split_filtered(text, &|word| word != "node")
}

/// Splits `text` at the first occurrence of each glossary term whose canonical form satisfies
/// `is_wanted`.
pub(crate) fn split_filtered<'a>(
    text: &'a str,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Vec<TextSegment<'a>> {
    let mut found: Vec<(usize, usize)> = Vec::new();
    let lower = text.to_ascii_lowercase();
    for (forms, _) in TERMS.iter().filter(|(forms, _)| is_wanted(forms[0])) {
        let places =
            forms.iter().filter_map(|form| find_whole_word(&lower, &form.to_ascii_lowercase()));
        found.extend(places.min_by_key(sort_key));
    }
    // If matches overlap, prefer the one that starts first, and then the longer one.
    found.sort_unstable_by_key(sort_key);
    let mut pieces = Vec::new();
    let mut done = 0;
    for (start, end) in found {
        if start < done {
            continue;
        }
        if start > done {
            pieces.push(TextSegment::Plain(&text[done..start]));
        }
        pieces.push(TextSegment::Term(&text[start..end]));
        done = end;
    }
    if done < text.len() {
        pieces.push(TextSegment::Plain(&text[done..]));
    }
    pieces
}

/// The sort key that orders ranges by start, and then longest first.
fn sort_key((start, end): &(usize, usize)) -> (usize, usize) {
    (*start, usize::MAX - end)
}

/// The byte range of the first whole-word match of `word` in `text`.
fn find_whole_word(text: &str, word: &str) -> Option<(usize, usize)> {
    let is_part = |character: char| character.is_alphanumeric() || character == '-';
    // "Watch" is a glossary term only as a noun, so skip its uses as a verb.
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
    fn matches_first_whole_word_occurrence_only() {
        let words = |text| {
            let words = split(text).into_iter().filter_map(|piece| match piece {
                TextSegment::Term(word) => Some(word),
                TextSegment::Plain(_) => None,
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
                TextSegment::Plain(text) | TextSegment::Term(text) => text,
            })
            .collect();
        assert_eq!(whole, caption);
    }

    #[test]
    fn watch_is_explained_only_as_a_noun() {
        assert!(
            split("Crash it, and watch the others.")
                .iter()
                .all(|it| *it != TextSegment::Term("watch"))
        );
        assert!(split("Start a watch.").contains(&TextSegment::Term("watch")));
    }

    #[test]
    fn every_form_of_a_term_resolves_to_its_definition() {
        for (forms, expected) in TERMS {
            for form in *forms {
                assert_eq!(definition(form), Some(*expected), "{form}");
                assert_eq!(split_filtered(form, &|_| true), [TextSegment::Term(form)]);
            }
        }
    }
}
