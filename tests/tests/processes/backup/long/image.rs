//! Tests that the packaged binary, with only the container image's files available, writes a
//! compressed and encrypted backup to a real S3 server over TLS.

use coracle_tests::subprocess::ChildGuard;
use coracle_tests::tls::pki::Pki;

use super::destinations::{CREDENTIALS, in_namespace, start_server};
use crate::backup::*;

/// A shell script that adds the random devices, which every container has, and changes the root
/// directory to `$0`.
const CHROOT_SCRIPT: &str = r#"mkdir -p "$0/dev"
for device in /dev/random /dev/urandom; do : >> "$0$device"; mount --bind $device "$0$device"; done
exec unshare --root "$0" "$@""#;

struct Image {
    root: TempDir,
    env_vars: Vec<String>,
}

impl Image {
    /// Builds a command that runs inside the image, with only `PATH` and `self.variables` in its
    /// environment.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("unshare");
        command.env_clear().env("PATH", "/usr/local/bin:/usr/bin:/bin");
        command.envs(self.env_vars.iter().filter_map(|it| it.split_once('=')));
        command
            .args(["--mount", "sh", "-ec", CHROOT_SCRIPT])
            .arg(self.root.path())
            .args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> Result<String> {
        run(&mut self.command(line))
    }

    fn serve(&self, flags: &str) -> Result<ChildGuard> {
        let member = ChildGuard(self.command(&format!("etcd {flags}")).spawn()?);
        eventually("the member", || Ok(self.run("etcdctl endpoint health"))).map(|_| member)
    }
}

/// Puts random (incompressible) values, so that the compressed snapshot needs a multipart upload.
fn fill(image: &Image) -> Result<()> {
    let file = image.root.path().join("tmp/value");
    for number in 0..18 {
        fs::write(&file, Vec::from_iter(rand::random_iter::<u8>().take(1 << 20)))?;
        run(image.command(&format!("etcdctl put big/{number}")).stdin(fs::File::open(&file)?))?;
    }
    Ok(())
}

/// Downloads the file `name` without Coracle, and decodes it with `age` and `zstd`.
fn decode_with_standard_tools(name: &str, key: &Path) -> Result<String> {
    let tools = programs::from_environment("CORACLE_DECODERS", "a folder with age and zstd")?;
    let script = "set -o pipefail; curl -sSf \"$1\" | \"$0/age\" -d -i \"$2\" | \"$0/zstd\" -d";
    let mut command = Command::new("bash");
    let url = format!("http://127.0.0.1:8888/buckets/backups/{name}");
    let output = command.args(["-c", script]).arg(tools).arg(url).arg(key).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn back_up_and_restore() -> Result<()> {
    let binary = programs::coracle()?;
    let files = binary.ancestors().nth(4).context("the image's root")?;
    ensure!(files.join("usr/local/bin/etcdutl").exists(), "{binary:?} is not in an image");
    let pki = Pki::new()?;
    let mut server = Backup::new()?;
    let [id, secret] = CREDENTIALS;
    server.env_vars =
        vec![format!("AWS_ACCESS_KEY_ID={id}"), format!("AWS_SECRET_ACCESS_KEY={secret}")];
    let tls =
        pki.expand("-s3.port.https=8443 -s3.cert.file=$D/server.pem -s3.key.file=$D/server.key");
    let _server = start_server(&server, &Vec::from_iter(tls.split(' ')))?;

    let mut image = Image { root: TempDir::new()?, env_vars: server.env_vars.clone() };
    run(Command::new("cp").arg("-a").arg(files.join(".")).arg(image.root.path()))?;
    fs::copy(pki.dir().join("ca.pem"), image.root.path().join("tmp/ca.pem"))?;
    let key = image.root.path().join("tmp/key");
    let keygen = programs::from_environment("CORACLE_DECODERS", "a folder")?.join("age-keygen");
    run(Command::new(&keygen).arg("-o").arg(&key))?;
    let public = run(Command::new(&keygen).arg("-y").arg(&key))?;
    image
        .env_vars
        .extend(["AWS_ENDPOINT_URL=https://127.0.0.1:8443", "TZ=Europe/Berlin"].map(Into::into));
    // The binary's built-in Mozilla root CAs have not signed this server's certificate.
    eventually("TLS", || {
        Ok(expect_error(image.run("etcdutl backup list s3://backups"), "UnknownIssuer"))
    })?;
    image.env_vars.push("AWS_CA_BUNDLE=/tmp/ca.pem".to_owned());

    let member = image.serve("--container")?;
    fill(&image)?;
    drop(member);
    let flags = format!("--backup-to=s3://backups --backup-compress --backup-encrypt-to={public}");
    let member = image.serve(&format!("--container {}", flags.trim()))?;
    let snapshots = || {
        let listed: Value =
            serde_json::from_str(&image.run("etcdutl backup list s3://backups -w json")?)?;
        anyhow::Ok(listed[0].clone())
    };
    let first = eventually("the snapshot", || Ok(snapshots()))?;
    image.run("etcdctl put secret open-sesame")?;
    eventually("the log", || Ok(snapshots()?["periods"][0]["to"]["revision"] == 20))?;
    let contents = || {
        let response: Value =
            serde_json::from_str(&image.run("etcdctl get --from-key a -w json")?)?;
        anyhow::Ok(response["kvs"].clone())
    };
    let expected = contents()?;
    drop(member);

    image.run("etcdutl backup verify s3://backups --identity=/tmp/key")?;
    let restore =
        "etcdutl backup restore s3://backups --identity=/tmp/key --data-dir=/tmp/restored";
    expect_error(image.run(&format!("{restore} --time=2026-07-01T12:00")), "CEST (+02:00)")?;
    image.run(restore)?;
    let _restored = image.serve("--data-dir=/tmp/restored")?;
    assert!(contents()? == expected && expected.as_array().is_some_and(|all| all.len() == 19));

    let dir = format!("{}/log", first["history"].as_str().context("a generation")?);
    let url = format!("http://127.0.0.1:8888/buckets/backups/{dir}/");
    let listed = run(Command::new("curl").args(["-sSf", "-H", "Accept: application/json", &url]))?;
    let listed: Value = serde_json::from_str(&listed)?;
    let path = listed["Entries"].as_array().and_then(|all| all.last()?["FullPath"].as_str());
    let log = decode_with_standard_tools(
        path.context("a log")?.trim_start_matches("/buckets/backups/"),
        &key,
    )?;
    assert!(log.starts_with("coracle backup 1\n") && log.contains("open-sesame"));
    Ok(())
}

#[test]
#[ignore = "needs the packages, SeaweedFS, age and zstd"]
fn the_image_backs_up_over_tls_and_age_decrypts_its_files() -> Result<()> {
    in_namespace(back_up_and_restore)
}
