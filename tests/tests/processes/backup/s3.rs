//! Tests backups to a mock S3 bucket that imitates the restrictions and faults of real providers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use coracle_core::sync::Mutex;

use super::bucket::{Bucket, BucketAction, Request};
use super::*;

pub(super) const DENIED: BucketAction = BucketAction::Reject { status: 403, message: "denied" };

fn save_profile(backup: &Backup, settings: &str) -> Result<()> {
    let dir = backup.dir.path().join(".aws");
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("new"), format!("[default]\n{settings}\n"))?;
    Ok(fs::rename(dir.join("new"), dir.join("credentials"))?)
}

fn save_keys(backup: &Backup, id: &str) -> Result<()> {
    save_profile(backup, &format!("aws_access_key_id={id}\naws_secret_access_key=made-up"))
}

pub(super) fn start_bucket() -> Result<(Bucket, Backup)> {
    let (bucket, backup) = Bucket::start()?;
    save_keys(&backup, "made-up-id").map(|()| (bucket, backup))
}

pub(super) fn put_and_back_up(cluster: &Cluster, value: &str) -> Result<()> {
    ctl(cluster, &format!("put k {value}")).and_then(|_| wait_for_backup(cluster, 0))
}

fn restored_value(backup: &Backup) -> Result<String> {
    ctl(&backup.restore(ServerKind::Coracle, 1, "")?.start_and_wait()?, "get k --print-value-only")
}

#[test]
fn a_host_without_ca_certificates_backs_up_to_a_bucket_with_object_lock() -> Result<()> {
    let (bucket, mut backup) = start_bucket()?;
    let none = backup.files_dir().display().to_string();
    backup.env_vars.extend([format!("SSL_CERT_DIR={none}"), "SSL_CERT_FILE=/dev/null".to_owned()]);
    bucket.set_rule(|request| match &*request.method {
        "PUT" if !request.head.contains("\nx-amz-checksum-") => BucketAction::Reject {
            status: 400,
            message: "Object Lock requires Content-MD5 or x-amz-checksum-",
        },
        _ => BucketAction::Serve,
    });
    let mut cluster = backup.start_cluster(1, &[])?;
    let first = bucket.keys_containing("/end/");
    cluster.stop(0)?;
    let cluster = backup.attach_and_start(cluster)?;
    put_and_back_up(&cluster, "v")?;
    eventually("the deletion of a single key", || {
        Ok(!bucket.keys_containing("/end/").contains(&first[0]))
    })?;
    assert!(!cluster.logs().contains("Object Lock"));
    assert_eq!(restored_value(&backup)?, "v\n");
    Ok(())
}

#[test]
fn a_restore_includes_logs_past_a_stale_write_protected_end_marker() -> Result<()> {
    let (bucket, backup) = start_bucket()?;
    // Imitate a provider that does not support checksums.
    bucket.set_rule(|it| if it.head.contains("checksum") { DENIED } else { BucketAction::Serve });
    let cluster = backup.start_cluster(1, &[])?;
    bucket
        .set_rule(|it| if it.method == "PUT" && it.exists { DENIED } else { BucketAction::Serve });
    for revision in 2..=4 {
        ctl(&cluster, &format!("put k {revision}"))?;
        eventually("the log", || Ok(backup.restorable_ranges()? == [[1, revision]]))?;
    }
    assert!(metric(&cluster, 0, "coracle_backup_lag_seconds")? > 0.0);
    drop(cluster);
    assert_eq!(restored_value(&backup)?, "4\n");
    // If a log file between the end marker and the last log file is missing, the restore must fail
    // instead of stopping early.
    let lost = bucket.keys_containing("/log/").into_iter().nth_back(1).context("a log")?;
    let missing = lost.clone();
    bucket.set_rule(move |request| match request.key == missing {
        true => BucketAction::Reject { status: 404, message: "" },
        false => BucketAction::Serve,
    });
    expect_error(backup.utl("restore --snapshot=s"), lost.trim_start_matches("of/"))?;
    bucket.delete(&lost);
    expect_error(backup.utl("restore --snapshot=s"), lost.trim_start_matches("of/")).map(drop)
}

#[test]
fn a_member_reloads_its_aws_profile_and_uses_no_other_credentials() -> Result<()> {
    let (bucket, backup) = Bucket::start()?;
    let valid = Arc::new(Mutex::new("first"));
    let has_strayed = Arc::new(AtomicBool::new(false));
    let accepted = valid.clone();
    let strayed = has_strayed.clone();
    bucket.set_rule(move |request| {
        let is_stray = request.key.starts_with("latest/") || request.head.contains("=source/");
        strayed.fetch_or(is_stray, Ordering::Relaxed);
        let credential = format!("credential={}/", accepted.lock());
        if request.head.contains(&credential) { BucketAction::Serve } else { DENIED }
    });
    save_profile(&backup, "aws_access_key_id=source\naws_secret_access_key=s\nrole_arn=other")?;
    // A new cluster would wait until it can read the destination.
    let mut cluster = Cluster::new(ServerKind::Coracle, 1, "http", &["--force-bootstrap"])?;
    backup.attach(&mut cluster);
    let cluster = cluster.start_and_wait()?;
    eventually("the cause", || Ok(diagnose(&cluster)?.contains("has role_arn")))?;
    for id in ["first", "renewed"] {
        *valid.lock() = id;
        save_keys(&backup, id)?;
        put_and_back_up(&cluster, id)?;
    }
    save_profile(&backup, "")?;
    eventually("the cause", || Ok(diagnose(&cluster)?.contains("no longer has keys")))?;
    assert!(!has_strayed.load(Ordering::Relaxed));
    Ok(())
}

#[test]
fn a_restore_prefetches_retries_and_resumes_downloads() -> Result<()> {
    let (bucket, backup) = start_bucket()?;
    let cluster = backup.start_cluster(1, &[])?;
    ["1", "2", "3"].into_iter().try_for_each(|value| put_and_back_up(&cluster, value))?;
    drop(cluster);
    let logs = Arc::new(AtomicUsize::new(0));
    let requested = logs.clone();
    let rejections = AtomicUsize::new(0);
    bucket.set_rule(move |Request { key, head, .. }| {
        if key.ends_with(".log") {
            requested.fetch_add(1, Ordering::Relaxed);
            // Hold each log download until three have been requested, to check prefetching.
            let together =
                eventually("more requests", || Ok(requested.load(Ordering::Relaxed) >= 3));
            together.map_or(DENIED, |()| BucketAction::Serve)
        } else if !key.ends_with(".db") {
            BucketAction::Serve
        } else if head.contains("\nrange: ") && rejections.fetch_add(1, Ordering::Relaxed) < 6 {
            // The S3 client library itself gives up after four attempts.
            BucketAction::Reject { status: 503, message: "slow down" }
        } else {
            // Truncate every response, so that a download finishes only if it resumes.
            BucketAction::Truncate(5_000)
        }
    });
    assert_eq!(restored_value(&backup)?, "3\n");
    logs.store(0, Ordering::Relaxed);
    backup.utl("verify")?;
    assert!(
        logs.load(Ordering::Relaxed) <= bucket.keys_containing("/log/").len() + 1,
        "logs were read twice"
    );
    Ok(())
}

#[test]
fn a_provider_that_needs_virtual_hosted_style_gets_a_hint() -> Result<()> {
    let (bucket, backup) = start_bucket()?;
    // An IP address has no subdomains, so the bucket stays in the path.
    let keys = "aws_access_key_id=made-up-id\naws_secret_access_key=made-up";
    save_profile(&backup, &format!("{keys}\ns3 =\n  addressing_style = virtual"))?;
    expect_error(backup.utl("list"), "there is no backup")?;
    bucket.set_rule(|_| BucketAction::Reject { status: 403, message: "use virtual hosted style" });
    let advice = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true and AWS_ENDPOINT_URL=http://bucket.";
    expect_error(backup.utl("list"), advice).map(drop)
}
