//! Tests the columns and fields of the commands that print one result for each endpoint.

use std::time::Duration;

use coracle_api::etcdserverpb::{DowngradeInfo, StatusResponse};

use super::host::{Script, run};

fn status_script() -> Script {
    let status = StatusResponse {
        version: "3.7.1".into(),
        storage_version: "3.7.0".into(),
        db_size: 30_000,
        db_size_in_use: 20_000,
        db_size_quota: 50_000,
        downgrade_info: Some(DowngradeInfo { enabled: true, target_version: "3.6.0".into() }),
        ..Default::default()
    };
    Script { status: [status].into(), ..Default::default() }
}

#[test]
fn ctl_04_the_columns_of_etcdctl_3_7_are_optional() {
    let default = "127.0.0.1:2379, 0, 3.7.1, 30 kB, true, false, 0, 0, 0, \n";
    assert_eq!(run("endpoint status", status_script()).stdout, default);
    let all = "127.0.0.1:2379, 0, 3.7.1, 3.7.0, 30 kB, 20 kB, 34%, 50 kB, true, false, 0, 0, 0, , \
               3.6.0, true\n";
    assert_eq!(run("endpoint status --all-columns", status_script()).stdout, all);
    let env_vars = vec![("ETCDCTL_ALL_COLUMNS", "true")];
    assert_eq!(run("endpoint status", Script { env_vars, ..status_script() }).stdout, all);
    for (command, titles) in [
        ("status", "| STORAGE VERSION | DB SIZE | IN USE | PERCENTAGE NOT IN USE | QUOTA |"),
        ("hashkv", "| HASH | HASH REVISION |"),
    ] {
        let table =
            run(&format!("endpoint {command} --all-columns -w table"), status_script()).stdout;
        assert!(table.contains(titles), "{table}");
    }
}

#[test]
fn ctl_03_the_fields_of_a_status_include_sizes_and_versions() {
    let fields = run("endpoint status -w fields", status_script()).stdout;
    for lines in [
        "\"StorageVersion\" : \"3.7.0\"\n",
        "\"DBSize\" : 30000\n\"DBSizeInUse\" : 20000\n\"DBSizeQuota\" : 50000\n",
        "\"DowngradeTargetVersion\" : \"3.6.0\"\n\"DowngradeEnabled\" : true\n",
    ] {
        assert!(fields.contains(lines), "{fields}");
    }
}

#[test]
fn defrag_prints_its_duration() {
    let delays = vec![("DefragmentRequest", Duration::from_secs(2))];
    let result = run("defrag", Script { delays, ..Default::default() });
    assert_eq!(result.stdout, "Finished defragmenting etcd member[127.0.0.1:2379]. took 2s\n");
}
