//! Tests writes during leader changes.

use std::time::Duration;

use bytes::Bytes;

use super::cluster::Cluster;
use crate::api::coraclepb::Propose;
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::error::Code;

#[test]
fn txn_04_a_forwarded_command_that_cannot_be_decoded_is_not_proposed() {
    let cluster = Cluster::new(1);
    let node = cluster.nodes[&1].clone();
    let before = node.progress().last_log_index;
    let commands = vec![Bytes::from_static(b"\xffgarbage")];
    let receiver = node.clone();
    let response = cluster.run_on(1, async move {
        receiver.forward_receiver.handle_propose(Propose { commands }).await
    });
    let error = response.results[0].error.clone().expect("it is refused");
    assert_eq!(error.code, Code::InvalidArgument as u32);
    assert_eq!(node.progress().last_log_index, before);
}

#[test]
fn rev_07_a_forwarded_write_is_applied_once_if_the_leader_stops_meanwhile() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    let through = cluster.others(leader)[0];
    cluster.put(through, "a", "before");
    // Wait for the bootstrap entries to be applied, so that they are not mistaken for the next
    // write.
    cluster.run(Duration::from_secs(1));
    // From now on the leader's entries reach the others, but their acknowledgements do not reach
    // the leader, which cannot transfer leadership either.
    cluster.drop_messages(move |sent| match sent.request {
        Request::AppendEntries(_) => sent.is_response && sent.to == leader,
        Request::TransferLeader(_) => true,
        _ => false,
    });
    let before = cluster.nodes[&leader].progress().last_log_index;
    let node = cluster.nodes[&through].clone();
    let request = pb::PutRequest { key: "a".into(), value: "once".into(), ..Default::default() };
    let written =
        cluster.spawn_on(through, async move { node.put(&Caller::Internal, request).await });
    cluster.run_until("the entry is on every member", |nodes| {
        nodes.values().all(|node| node.progress().last_log_index > before)
    });
    let stopping = cluster.nodes[&leader].clone();
    let stopped = cluster.spawn_on(leader, async move { stopping.shutdown().await });
    cluster.wait(stopped);
    // The next leader has the entry, and commits it.
    cluster.wait(written).expect("it took place, and the member that was asked saw it");
    cluster.run(Duration::from_secs(1));
    let node = cluster.nodes[&through].clone();
    let get = pb::RangeRequest { key: "a".into(), ..Default::default() };
    let read = cluster.run_on(through, async move { node.range(&Caller::Internal, get).await });
    let read = read.expect("a read");
    assert_eq!((&read.kvs[0].value[..], read.kvs[0].version), (&b"once"[..], 2));
}
