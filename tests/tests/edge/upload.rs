//! Tests saving an edge store's snapshot with `coracle ctl`, and restoring it by chunked upload.

use std::fs::{self, File};
use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::HttpClient;
use coracle_tests::{commands, programs};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::memory::KvSizes;

const SECRET_FLAG: &str = "--auth-jwt-token=sesame";
const MAX_SNAPSHOT_BYTES: u64 = 256 * 1024 * 1024;

/// Runs `coracle ctl` and returns its stdout. If it fails, the error contains its stderr.
fn ctl(endpoint: &str, args: &[&str]) -> Result<String> {
    let output = commands::coracle_ctl()?.args(["--endpoints", endpoint]).args(args).output()?;
    ensure!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn hash(endpoint: &str, flags: &[&str]) -> Result<u64> {
    let printed = ctl(endpoint, &[&["endpoint", "hashkv", "-w", "json"], flags].concat())?;
    let hashes: Value = serde_json::from_str(&printed)?;
    Ok(serde_json::from_value(hashes[0]["HashKV"]["hash"].clone())?)
}

/// Fills a native member with `keys` values of 100 kB, and saves its snapshot. Returns its hash.
async fn make_snapshot(keys: usize, file: &str) -> Result<u64> {
    let (native, sizes) = (Cluster::start(ServerKind::Coracle, 1)?, KvSizes(20, 100_000));
    let mut client = HttpClient::new(&native.client_address(0));
    for first in (0..keys).step_by(10) {
        let reply = client.post("/v3/kv/txn", &sizes.txn(first..first + 10)).await?;
        ensure!(reply.status.is_success(), "{}", reply.text());
    }
    ctl(&native.endpoint(0), &["snapshot", "save", file])?;
    hash(&native.endpoint(0), &[])
}

/// Uploads a snapshot of at least `bytes` to the default store, saves it from there, and
/// restores the result in a scratch store.
async fn round_trip(members: u8, keys: usize, bytes: u64) -> Result<()> {
    let store = EdgeStore::start(members, "sesame").await?;
    let file = &*store.dir().join("snapshot.db").to_string_lossy().into_owned();
    let expected = make_snapshot(keys, file).await?;
    let url = format!("http://{}", store.address());
    for endpoint in [url.clone(), format!("{url}/store/scratch")] {
        let size = fs::metadata(file)?.len();
        ensure!(size >= bytes, "the snapshot has {size} bytes");
        let upload = [SECRET_FLAG, "snapshot", "upload", "--bump-revision=0", file];
        let printed = ctl(&endpoint, &upload)?;
        assert_eq!(printed, format!("Snapshot restored at {endpoint}\n"));
        assert_eq!(hash(&endpoint, &[SECRET_FLAG])?, expected, "{}", store.log_text());
        if endpoint == url {
            ctl(&endpoint, &[SECRET_FLAG, "snapshot", "save", file])?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_multipart_snapshot_upload_is_restored_on_three_members() -> Result<()> {
    round_trip(3, 90, 9_000_000).await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn invalid_uploads_are_rejected_immediately() -> Result<()> {
    let store = EdgeStore::start(1, "sesame").await?;
    let (url, file) = (format!("http://{}", store.address()), store.dir().join("sparse.db"));
    File::create(&file)?.set_len(MAX_SNAPSHOT_BYTES + 32)?;
    let native = Cluster::start(ServerKind::Coracle, 1)?;
    let expect = |endpoint: &str, secret, file: &Path, text| {
        let result = ctl(endpoint, &[secret, "snapshot", "upload", &file.to_string_lossy()]);
        ensure!(result.as_ref().is_err_and(|it| it.to_string().contains(text)), "{result:?}");
        Ok(())
    };
    expect(&url, SECRET_FLAG, &file, "at most 256 MiB")?;
    expect(&url, "--auth-jwt-token=wrong", &file, "secret is expected")?;
    expect(&url, SECRET_FLAG, store.dir(), "not a regular file")?;
    expect(&format!("{url}/stores/scratch"), SECRET_FLAG, &file, "selects no store")?;
    expect(&format!("{url}/store/"), SECRET_FLAG, &file, "selects no store")?;
    expect(&format!("{url},{url}"), SECRET_FLAG, &file, "exactly one endpoint")?;
    expect(&native.endpoint(0), SECRET_FLAG, &file, "use `coracle restore`")?;

    // An oversized upload in a single request is rejected from its headers, before the body is
    // sent.
    let mut stream = BufReader::new(TcpStream::connect(store.address()).await?);
    let headers =
        format!("Host: a\r\nAuthorization: sesame\r\nContent-Length: {}", MAX_SNAPSHOT_BYTES + 32);
    stream.write_all(format!("POST /restore HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await?;
    let mut status = String::new();
    stream.read_line(&mut status).await?;
    assert_eq!(status, "HTTP/1.1 400 Bad Request\r\n");
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn commands_discard_no_data_by_mistake() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let url = format!("http://{}", store.address());
    let file = &*store.dir().join("snapshot.db").to_string_lossy().into_owned();
    ctl(&url, &["put", "a", "saved"])?;
    ctl(&url, &["snapshot", "save", file])?;
    ctl(&url, &["put", "a", "newer"])?;
    for command in [&["del", "a"][..], &["watch", "a"], &["lock", "a", "true"]] {
        let error = ctl(&format!("{url}/stores/shop"), command).unwrap_err();
        assert!(error.to_string().contains("selects no store"), "{error}");
    }
    let error = ctl(&url, &["snapshot", "upload", file]).unwrap_err();
    assert!(error.to_string().contains("pass --replace"), "{error}");
    assert_eq!(ctl(&url, &["get", "a"])?, "a\nnewer\n");
    ctl(&url, &["snapshot", "upload", "--replace", file])?;
    assert_eq!(ctl(&url, &["get", "a"])?, "a\nsaved\n");
    Ok(())
}

/// Runs the manual's "Test a snapshot" for the store at `path`. `after_save` is a command line that
/// runs before the upload. Returns the scratch store's path, or the output if the check fails.
fn test_snapshot(store: &EdgeStore, path: &str, login: &str, after_save: &str) -> Result<String> {
    let page = fs::read_to_string("../docs/edge.md")?;
    let section = page.split("### Test a snapshot").nth(1).unwrap_or_default();
    let block = section.split("```").nth(1).and_then(|it| it.strip_prefix("bash"));
    let script = format!(
        r#"coracle() {{
            if [[ $* == *upload* ]]; then eval "$AFTER_SAVE" >&2; fi
            "$PROGRAM" "$@"
        }}
        {} && printf %s "${{SCRATCH#$URL}}""#,
        block.context("the section has no commands")?.trim()
    );
    let url = format!("http://{}", store.address());
    let mut bash = commands::isolated("bash");
    bash.args(["-c", &script]).current_dir(store.dir()).envs(commands::timeout_variables());
    bash.env("PROGRAM", programs::coracle()?).env("AFTER_SAVE", after_save).env("LOGIN", login);
    let output = bash.env("STORE", url.clone() + path).env("URL", url).env("SECRET", "sesame");
    let Output { status, stdout, stderr } = output.output()?;
    let printed = String::from_utf8(stdout)?;
    ensure!(status.success(), "{printed}{}", String::from_utf8_lossy(&stderr));
    Ok(printed.lines().last().unwrap_or_default().to_owned())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_documented_snapshot_test_detects_a_snapshot_of_another_store() -> Result<()> {
    let store = EdgeStore::start(1, "sesame").await?;
    let url = format!("http://{}", store.address());
    let run = |path: &str, line: &str| {
        let args = Vec::from_iter([SECRET_FLAG].into_iter().chain(line.split(' ')));
        ctl(&format!("{url}{path}"), &args)
    };
    run("", "put a default")?;
    run("/store/shop", "put a shop")?;
    for path in ["/shop", "/stores/shop"] {
        let output = test_snapshot(&store, path, "", "").unwrap_err().to_string();
        assert!(output.contains("\nError: the path of "), "{output}");
    }
    assert!(test_snapshot(&store, "/store/typo", "", "").is_err());
    test_snapshot(&store, "", "", "")?;
    let swap = r#"at "$URL" snapshot save backup.db"#;
    assert!(test_snapshot(&store, "/store/shop", "", swap).is_err());

    // At a compacted revision, only the original store has the hash that was computed by that
    // compaction.
    run("/store/shop", "put a new")?;
    run("/store/shop", "compact --physical 3")?;
    test_snapshot(&store, "/store/shop", "", "")?;

    let granted = run("/store/shop", "lease grant 3600")?;
    let lease = granted.split(' ').nth(1).unwrap();
    run("/store/shop", &format!("put lock held --lease={lease}"))?;
    for line in ["user add root:word", "user grant-role root root", "auth enable"] {
        run("/store/shop", line)?;
    }
    let revoke = format!(r#"at "$STORE" lease revoke {lease}"#);
    let scratch = test_snapshot(&store, "/store/shop", "--user=root:word", &revoke)?;
    let keys = |path: &str| {
        ctl(&format!("{url}{path}"), &["--user=root:word", "get", "lock", "--print-value-only"])
    };
    assert_eq!([keys("/store/shop")?, keys(&scratch)?], ["", "held\n"]);
    Ok(())
}

/// The harness fails these tests if the isolate exceeds its 128 MB.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn a_snapshot_near_the_limit_is_restored_and_saved_by_one_member() -> Result<()> {
        round_trip(1, 2_600, 260_000_000).await
    }

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn a_snapshot_near_the_limit_is_restored_and_saved_by_three_members() -> Result<()> {
        round_trip(3, 2_600, 260_000_000).await
    }
}
