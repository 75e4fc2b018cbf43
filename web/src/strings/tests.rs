//! Tests the sentences of the event feed, and the caption above the cluster.

use coracle_core::trace::{Change, Event, Role};
use coracle_lab::protocol::{
    Action, LinkView, LossReason, Message, NetworkChange, NodeView, PutRejection, Record,
    TraceEventKind,
};

use super::situation::status_caption;
use super::trace::describe_record;
use super::*;

fn names() -> MemberNames {
    MemberNames(vec![(0xa1, 1), (0xb2, 2), (0xc3, 3)])
}

fn describe(node: NodeNumber, what: TraceEventKind) -> String {
    describe_record(&Record { at: 0, node, what }, &names())
}

#[test]
fn an_election_is_described_in_sentences() {
    let event = |event| describe(2, TraceEventKind::Node(event));
    let role = |role, leader| event(Event::Role { role, term: 3, leader });
    let campaigns = "Node 2 campaigns in term 3.";
    assert_eq!(role(Role::Candidate, None), campaigns);
    let voted = Event::Voted { term: 3, candidate: 0xb2, committed: false };
    assert_eq!(describe(1, TraceEventKind::Node(voted)), "Node 1 votes for node 2 in term 3.");
    assert_eq!(role(Role::Leader, Some(0xb2)), "Node 2 is elected leader of term 3.");
    assert_eq!(role(Role::Follower, Some(0xff)), "Node 2 follows member ff in term 3.");
    let waits = "Node 2 enters term 3, with no leader yet.";
    assert_eq!(role(Role::Follower, None), waits);
}

#[test]
fn applied_change_description_has_key_and_revision() {
    let applied = |change| {
        describe(3, TraceEventKind::Node(Event::Applied { index: 7, term: 1, revision: 4, change }))
    };
    let put = applied(Change::Put { key: b"a\n".to_vec(), lease: 0 });
    assert_eq!(put, "Node 3 applies entry 7: put \"a\\n\", revision 4.");
    let voters = applied(Change::Membership { voters: vec![0xb2, 0xa1], learners: vec![0xc3] });
    let expected = "Node 3 applies entry 7: the voters are node 1 and node 2, the learners node 3.";
    assert_eq!(voters, expected);
}

#[test]
fn messages_and_their_losses_are_described() {
    let sent = |to, kind, is_response, field: (&str, &str)| {
        let fields = vec![(field.0.into(), field.1.into())];
        describe(
            1,
            TraceEventKind::Sent {
                id: 1,
                to,
                message: Message { kind, answer: is_response, fields },
            },
        )
    };
    let append = sent(2, MessageKind::Append, false, ("term", "2"));
    assert_eq!(append, "Node 1 sends node 2 new log entries (term 2).");
    let vote = sent(2, MessageKind::Vote, true, ("granted", "true"));
    assert_eq!(vote, "Node 1 sends node 2 a reply to its vote request (granted true).");
    let error = sent(0, MessageKind::Client, true, ("error", "no leader"));
    assert_eq!(error, "Node 1 sends the client an error: no leader.");
    let fields = vec![("call".into(), "Range".into()), ("bytes".into(), "3".into())];
    let message = Message { kind: MessageKind::Client, answer: false, fields };
    let range = describe(0, TraceEventKind::Sent { id: 1, to: 1, message });
    assert_eq!(range, "The client sends node 1 a Range request.");
    assert_eq!(
        describe(1, TraceEventKind::Lost { id: 1, to: 0, why: LossReason::Cut }),
        "A message from node 1 to the client is lost: the link is cut."
    );
}

#[test]
fn user_actions_are_described() {
    let loss = NetworkChange { loss: Some(0.25), delay_ms: Some(5.0), ..NetworkChange::default() };
    assert_eq!(
        describe(0, TraceEventKind::Acted(Action::Network(loss))),
        "The network now has a delay of 5 ms and 25 % message loss."
    );
    let groups = vec![vec![1, 2, 4], vec![3]];
    assert_eq!(
        actions::describe_action(&Action::Partition(groups)),
        "You partition the network into groups: 1, 2 and 4 | 3."
    );
}

/// A cluster in which node 1 is the leader of term 2, and nodes 2 and 3 are followers.
fn cluster_with_leader() -> Lab {
    let node = |id: NodeNumber| NodeView {
        id,
        member: id.into(),
        role: if id == 1 { Role::Leader } else { Role::Follower },
        leader: Some(1),
        term: 2,
        condition: Condition::Up,
        voters: vec![1, 2, 3],
        clock_permille: 1000,
        ..NodeView::default()
    };
    Lab {
        nodes: (1..=3).map(node).collect(),
        heartbeat_ms: 100,
        election_ms: 600,
        ..Lab::default()
    }
}

fn cut_link(lab: &mut Lab, a: NodeNumber, b: NodeNumber) {
    let way = |from, to| LinkView { from, to, cut: true, own: None };
    lab.links.extend([way(a, b), way(b, a)]);
}

#[test]
fn the_caption_says_whether_writes_work() {
    let mut lab = cluster_with_leader();
    assert_eq!(
        status_caption(&lab),
        "Writes work. Node 1 is the leader of term 2, and reaches all 3 nodes."
    );
    cut_link(&mut lab, 1, 3);
    assert_eq!(
        status_caption(&lab),
        "Writes work through nodes 1 and 2. Node 1 is the leader of term 2, and reaches 2 of 3 \
         nodes, a majority."
    );
    let mut crashed = lab.clone();
    crashed.nodes[2].condition = Condition::Down;
    assert!(status_caption(&crashed).starts_with("Writes work. "));
    assert!(status_caption(&crashed).ends_with("2 of 3 nodes, a majority."));
    crashed.nodes[1].condition = Condition::Down;
    assert!(
        status_caption(&crashed).starts_with("Writes cannot succeed. Only 1 of 3 nodes is up.")
    );
    lab.nodes[1].condition = Condition::Down;
    assert_eq!(
        status_caption(&lab),
        "Writes cannot succeed. 2 of 3 nodes have to reach each other, and each is isolated. \
         Node 1 still thinks it leads, but it cannot commit anything."
    );
    lab.nodes[1].disk_lost = true;
    lab.nodes[2].disk_lost = true;
    assert!(
        status_caption(&lab).starts_with("Writes cannot succeed. The disks of 2 of 3 voting nodes")
    );
}

#[test]
fn the_caption_says_why_writes_may_fail() {
    let after = |change: fn(&mut Lab)| {
        let mut lab = cluster_with_leader();
        change(&mut lab);
        status_caption(&lab).replace(" Node 1 is the leader of term 2.", "")
    };
    assert_eq!(
        after(|lab| lab.network.loss_ppm = 900_000),
        "Writes may fail. Messages are being lost."
    );
    assert_eq!(
        after(|lab| lab.network.delay_us = 700_000),
        "Writes may fail. Messages are too slow for the timeouts."
    );
    assert_eq!(
        after(|lab| lab.nodes[0].disk_latency_us = 5_000_000),
        "Writes may fail. A disk is too slow for the timeouts."
    );
    assert_eq!(
        after(|lab| lab.nodes[0].clock_permille = 100),
        "Writes may fail. Clock skew is upsetting the timeouts."
    );
    assert_eq!(
        after(|lab| lab.nodes[0].refusal = Some(PutRejection::NoSpace)),
        "Puts are rejected. The database is out of space (NOSPACE)."
    );
    assert_eq!(
        after(|lab| lab.nodes[0].refusal = Some(PutRejection::Corrupt)),
        "Writes are rejected. The CORRUPT alarm is raised."
    );
    assert_eq!(
        after(|lab| lab.nodes[2].disk_latency_us = 5_000_000),
        "Writes work. Node 1 is the leader of term 2, and reaches all 3 nodes."
    );
}

#[test]
fn the_caption_names_stale_leaders() {
    let mut lab = cluster_with_leader();
    cut_link(&mut lab, 1, 2);
    cut_link(&mut lab, 1, 3);
    let waits = status_caption(&lab);
    assert!(waits.starts_with("Writes wait for an election. No leader reaches a majority."));
    assert!(waits.ends_with("Node 1 still thinks it leads, but it cannot commit anything."));
    lab.nodes[2] = NodeView { role: Role::Leader, term: 3, ..lab.nodes[2].clone() };
    lab.nodes[1].term = 3;
    assert_eq!(
        status_caption(&lab),
        "Writes work through nodes 2 and 3. Node 3 is the leader of term 3, and reaches 2 of 3 \
         nodes, a majority. Node 1 still thinks it leads, but it cannot commit anything."
    );
}

#[test]
fn a_long_key_is_elided_in_the_middle() {
    let key = "/app/services/payment-gateway/production/eu-west/instance-8";
    let divided = |length: usize| {
        let (prefix, rest) = pictures::split_key(key.as_bytes(), &key.as_bytes()[..length]);
        format!("{prefix}|{rest}")
    };
    assert_eq!(divided(5), "/app/|services/payment…ion/eu-west/instance-8");
    assert_eq!(divided(30), "/app/services/payment…|ion/eu-west/instance-8");
    assert_eq!(divided(49), "/app/services/payment…ion/eu-west/|instance-8");
    assert_eq!(pictures::split_key(b"/a\n", b""), (String::new(), "/a·".to_owned()));
}

#[test]
fn long_values_are_truncated_and_short_ones_are_not() {
    assert_eq!(truncate_lines("a\nb\n"), "a\nb\n");
    let long = format!("a\n{}\nb", "ü".repeat(2_000));
    let expected = format!("a\n{}… (1500 more characters)\nb", "ü".repeat(500));
    assert_eq!(truncate_lines(&long), expected);
    let just_over = "x".repeat(510);
    assert_eq!(truncate_lines(&just_over), just_over);
}

#[test]
fn the_caption_explains_a_split_vote() {
    let mut lab = cluster_with_leader();
    for node in &mut lab.nodes[..2] {
        node.role = Role::Candidate;
    }
    assert!(
        status_caption(&lab).contains("Nodes 1 and 2 campaign at once, which may split the vote")
    );
    lab.nodes[1].role = Role::Follower;
    assert!(status_caption(&lab).ends_with("Node 1 is asking for votes."));
}

#[test]
fn caption_reports_starting_nodes_not_quorum_loss() {
    let mut lab = cluster_with_leader();
    lab.nodes[1].condition = Condition::Starting;
    assert!(status_caption(&lab).contains("Node 1 is the leader"));
    lab.nodes[2].condition = Condition::Starting;
    assert_eq!(status_caption(&lab), "The nodes are starting.");
    lab.nodes[2].condition = Condition::Down;
    assert_eq!(status_caption(&lab), "The nodes are starting.");
    lab.nodes[1].condition = Condition::Down;
    assert!(status_caption(&lab).starts_with("Writes cannot succeed"));
}
