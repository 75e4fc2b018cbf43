//! Tests members whose `--backup-encrypt-to` has different keys, or is unset.

use super::*;
use crate::encoding::Encoding;

fn new_key() -> Encoding {
    let key = age::pq::Identity::generate().to_public().to_string();
    Encoding::new(true, [&*key].into_iter()).unwrap()
}

fn restart_with(cluster: &mut Cluster, member: usize, encoding: &Encoding) {
    cluster.members[member].encoding = encoding.clone();
    cluster.start(member);
    cluster.write_for(12);
}

fn count_plaintext_files(link: &MemoryDestination) -> usize {
    let files = link.files.lock();
    files.keys().filter(|name| !name.contains("/end/") && !name.ends_with(".age")).count()
}

#[test]
fn no_plaintext_is_written_once_one_member_encrypts() {
    let (mut cluster, links) = start(3, OPTIONS);
    let key = new_key();
    restart_with(&mut cluster, 2, &key);
    let plain = count_plaintext_files(&links[0]);
    cluster.kill(2);
    cluster.write_for(20);
    assert!(backup_error(&cluster, 0).contains("is compressed and encrypted, but"));
    // A mark stored before 0.4.0 lacks the encoding.
    let mark = BackupMark { is_compressed: false, keys: 0, ..cluster.mark() };
    let former = cluster.shared().applied.mark.replace(mark);
    cluster.write_for(20);
    assert!(cluster.status(0).0.lag_ms > 30_000);
    cluster.shared().applied.mark = former;
    restart_with(&mut cluster, 1, &key);
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
    assert_eq!(count_plaintext_files(&links[0]), plain);
    assert_eq!(Catalog::read_all_with_data(&links[0]).unwrap().len(), 2);
}

#[test]
fn changing_or_removing_the_key_requires_ending_the_backup() {
    for other in [new_key(), Encoding::default()] {
        let (mut cluster, links) = start(1, OPTIONS);
        restart_with(&mut cluster, 0, &new_key());
        restart_with(&mut cluster, 0, &other);
        assert!(backup_error(&cluster, 0).contains("coracle ctl backup end"));
        end_backup(&cluster);
        settle_and_count_gaps(&mut cluster, &links[0]);
        assert_eq!(catalog(&cluster, &links[0]).end_marker.unwrap().encoding, other);
    }
}

#[test]
fn restored_cluster_adds_no_plaintext_to_encrypted_destination() {
    let (mut original, links) = start(1, OPTIONS);
    restart_with(&mut original, 0, &new_key());
    let plain = count_plaintext_files(&links[0]);
    let mut restored = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    assert!(backup_error(&restored, 0).contains("has the encrypted generation"));
    assert_eq!(count_plaintext_files(&links[0]), plain);
    end_backup(&restored);
    settle_and_count_gaps(&mut restored, &links[0]);
}
