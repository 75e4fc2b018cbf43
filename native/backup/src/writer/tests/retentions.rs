//! Tests members that have different values of `--backup-retention`.

use super::*;
use crate::writer::PeerRetention;

const DAY_RETENTION: Options = Options { retention: Duration::from_secs(86_400), ..OPTIONS };

/// Starts a cluster in which the writer, member 0, has a short retention, and member 2 has the
/// options `other`.
fn start_with_mixed_retentions(other: Options) -> (Cluster, MemoryDestination) {
    let (mut cluster, mut links) = start(3, SHORT_RETENTION);
    cluster.members[2].options = other;
    cluster.start(2);
    cluster.write_for(40);
    (cluster, links.remove(0))
}

/// Writes for longer than the short retention, and returns whether the oldest snapshot still
/// exists.
fn oldest_snapshot_survives(cluster: &mut Cluster, link: &MemoryDestination) -> bool {
    let oldest = catalog(cluster, link).snapshots[0];
    cluster.write_for(500);
    assert_eq!(settle_and_count_gaps(cluster, link), 0);
    assert_eq!(cluster.status(cluster.writer()).0.loss, None);
    catalog(cluster, link).snapshots[0] == oldest
}

#[test]
fn the_longest_retention_wins_until_all_members_have_a_shorter_one() {
    for longer in [DAY_RETENTION, OPTIONS] {
        let (mut cluster, link) = start_with_mixed_retentions(longer);
        assert!(oldest_snapshot_survives(&mut cluster, &link));
        cluster.kill(2);
        cluster.start(0);
        assert!(
            oldest_snapshot_survives(&mut cluster, &link),
            "the marker has it while its member is down"
        );
        end_backup(&cluster);
        cluster.write_for(5);
        assert!(oldest_snapshot_survives(&mut cluster, &link), "the next generation inherits it");
        cluster.members[2].options = SHORT_RETENTION;
        cluster.start(2);
        assert!(!oldest_snapshot_survives(&mut cluster, &link));
    }
}

#[test]
fn lost_marker_does_not_shorten_offline_members_retention() {
    let (mut cluster, link) = start_with_mixed_retentions(DAY_RETENTION);
    cluster.kill(2);
    let oldest = catalog(&cluster, &link).snapshots[0];
    link.files.lock().retain(|name, _| !name.contains("/end/"));
    cluster.write_for(500);
    assert_eq!(catalog(&cluster, &link).snapshots[0], oldest);
}

#[test]
fn files_expire_while_a_member_is_down_or_has_no_destination() {
    for reported in [None, Some(PeerRetention::NoDestination)] {
        let (mut cluster, link) = start_with_mixed_retentions(SHORT_RETENTION);
        cluster.kill(2);
        cluster.shared().machines[2].retention = reported;
        cluster.start(0);
        assert!(!oldest_snapshot_survives(&mut cluster, &link));
    }
}
