//! Tests members with encryption keys, without them, and with settings that name no key.

use super::*;
use crate::encoding::{Encoding, EncodingFlags};

fn new_key() -> Encoding {
    let key = age::pq::Identity::generate().to_public().to_string();
    Encoding::new(true, [&*key].into_iter()).unwrap()
}

fn restart_with(cluster: &mut Cluster, member: usize, encoding: &Encoding) {
    cluster.members[member].encoding = encoding.clone().into();
    cluster.start(member);
    cluster.write_for(12);
}

fn plain_files(link: &MemoryDestination) -> usize {
    let files = link.files.lock();
    files.keys().filter(|name| !name.contains("/end/") && !name.ends_with(".age")).count()
}

#[test]
fn after_one_member_has_a_key_no_other_writes_plain_text() {
    let (mut cluster, links) = start(3, OPTIONS);
    let key = new_key();
    restart_with(&mut cluster, 2, &key);
    let plain = plain_files(&links[0]);
    cluster.kill(2);
    cluster.write_for(20);
    assert!(error_of(&cluster, 0).contains("is compressed and encrypted, but"));
    // A member of 0.3.0 replicates marks without the encoding.
    let mark = BackupMark { is_compressed: false, keys: 0, ..cluster.mark() };
    let former = cluster.shared().applied.mark.replace(mark);
    cluster.write_for(20);
    assert!(cluster.status(0).0.lag_ms > 30_000);
    cluster.shared().applied.mark = former;
    restart_with(&mut cluster, 1, &key);
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
    assert_eq!(plain_files(&links[0]), plain);
    assert_eq!(Catalog::read_all_with_data(&links[0]).unwrap().len(), 2);
}

#[test]
fn changing_or_removing_the_key_requires_ending_the_backup() {
    for other in [new_key(), Encoding::default()] {
        let (mut cluster, links) = start(1, OPTIONS);
        restart_with(&mut cluster, 0, &new_key());
        restart_with(&mut cluster, 0, &other);
        assert!(error_of(&cluster, 0).contains("coracle ctl backup end"));
        end_backup(&cluster);
        settle_and_count_gaps(&mut cluster, &links[0]);
        assert_eq!(catalog(&cluster, &links[0]).end_marker.unwrap().encoding, other);
    }
}

#[test]
fn a_restored_cluster_writes_no_plaintext_alongside_an_encrypted_generation() {
    let (mut original, links) = start(1, OPTIONS);
    restart_with(&mut original, 0, &new_key());
    let plain = plain_files(&links[0]);
    let mut restored = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    assert!(error_of(&restored, 0).contains("has the encrypted generation"));
    assert_eq!(plain_files(&links[0]), plain);
    end_backup(&restored);
    settle_and_count_gaps(&mut restored, &links[0]);
}

fn without_key() -> EncodingFlags {
    EncodingFlags { names_no_key: true, ..EncodingFlags::default() }
}

fn unused_keys(cluster: &Cluster) -> String {
    cluster.status(0).0.unused_keys.unwrap_or_default()
}

#[test]
fn a_setting_without_a_key_begins_no_first_backup_and_follows_no_encrypted_one() {
    for was_encrypted in [false, true] {
        let (mut cluster, links) = start(1, OPTIONS);
        restart_with(&mut cluster, 0, &new_key());
        // Keep only the earlier, unencrypted generation.
        let encrypted = Generation(cluster.mark().history).to_string();
        links[0].files.lock().retain(|name, _| was_encrypted && !name.starts_with(&encrypted));
        if !was_encrypted {
            cluster.shared().applied.mark = None;
        }
        let plain = plain_files(&links[0]);
        cluster.members[0].encoding = without_key();
        cluster.start(0);
        for _ in 0..2 {
            cluster.write_for(20);
            assert!(cluster.status(0).0.lag_ms > 10_000 && plain_files(&links[0]) == plain);
            end_backup(&cluster);
        }
        assert!(error_of(&cluster, 0).contains("names no key"));
    }
}

#[test]
fn a_setting_without_a_key_continues_a_plain_backup_and_its_successors_with_a_warning() {
    let (mut cluster, links) = start(1, OPTIONS);
    cluster.members[0].encoding = without_key();
    cluster.start(0);
    for _ in 0..2 {
        cluster.write_for(10);
        assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
        assert!(unused_keys(&cluster).contains("continues unencrypted"));
        end_backup(&cluster);
        links[0].files.lock().clear();
    }
    cluster.write_for(10);
    cluster.kill(0);
    let unreachable = MemoryDestination::default();
    unreachable.set_fault(Some(Fault::Down));
    let mut restored = others::restored(&unreachable);
    restored.members[0].destination = Arc::new(links[0].clone());
    restored.members[0].encoding = without_key();
    restored.start(0);
    assert_eq!(settle_and_count_gaps(&mut restored, &links[0]), 0);
}

#[test]
fn a_generation_with_the_keys_of_an_older_release_continues_until_it_is_ended() {
    let (mut cluster, links) = start(1, OPTIONS);
    let former = new_key();
    restart_with(&mut cluster, 0, &former);
    let generation = cluster.mark().history;
    let keys = [former.public_keys.clone(), new_key().public_keys].concat();
    let wanted = Encoding::new(true, keys.iter().map(String::as_str)).unwrap();
    cluster.members[0].encoding = EncodingFlags { configured: wanted.clone(), ..former.into() };
    cluster.start(0);
    cluster.write_for(70);
    assert_eq!(
        (settle_and_count_gaps(&mut cluster, &links[0]), cluster.mark().history),
        (0, generation)
    );
    assert!(unused_keys(&cluster).contains("1 of the 2 keys"));
    end_backup(&cluster);
    settle_and_count_gaps(&mut cluster, &links[0]);
    assert_eq!(catalog(&cluster, &links[0]).end_marker.unwrap().encoding, wanted);
    assert_eq!(unused_keys(&cluster), "");
}
