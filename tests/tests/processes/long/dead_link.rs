//! Tests what `diagnose` reports when a link silently drops all traffic while its connections stay
//! open.

use std::sync::Arc;

use anyhow::Result;
use coracle_tests::cluster::ServerKind;
use coracle_tests::http::HttpClient;
use rustix::process::Signal;
use tempfile::TempDir;

use super::lasting_faults::start_behind_relays;
use super::network::{LinkFault, Network};
use crate::findings::wait_for_diagnosis;

#[tokio::test]
#[ignore = "needs --long"]
async fn diagnose_suggests_removal_for_a_hung_member_but_not_for_a_dead_link() -> Result<()> {
    let dir = TempDir::new()?;
    let network = Arc::new(Network::default());
    let (members, _relays) = start_behind_relays(ServerKind::Coracle, &dir, &network).await?;
    let mut followers = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let mut client = HttpClient::new(&member.client_address());
        let status = client.post("/v3/maintenance/status", "{}").await?.json();
        followers.extend((status["leader"] != status["header"]["member_id"]).then_some(index));
    }
    network.fault.get_or_init(|| (followers[0], LinkFault::PartitionedFrom(followers[1])));
    for member in &members {
        let text = wait_for_diagnosis(&member.client_url, "the others cannot elect a leader")?;
        assert!(text.starts_with("CRITICAL") && !text.contains("member remove"), "{text}");
    }
    members[followers[1]].signal(Signal::STOP)?;
    let text = wait_for_diagnosis(&members[followers[0]].client_url, "member remove")?;
    assert!(text.contains("has not responded for"), "{text}");
    Ok(())
}
