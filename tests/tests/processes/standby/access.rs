//! Tests the standby's access to its primary, and its clients' access to it.

use coracle_tests::subprocess::free_address;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::{commands, programs};

use super::*;

/// Checks that a standby with `flags` reports one sentence with all of `texts`.
fn expect_problem(endpoints: &str, flags: &str, texts: [&str; 2]) -> Result<()> {
    let standby = standby::spawn(endpoints, 1, &Vec::from_iter(flags.split_whitespace()))?;
    let problem = wait_for_problem(&standby, texts[0])?;
    println!("{problem}");
    ensure!(problem.contains(texts[1]) && !problem.contains('\n'), "{problem}");
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn a_wrong_address_or_login_is_reported_with_its_fix() -> Result<()> {
    let closed = format!("http://{}", free_address()?);
    expect_problem(&closed, "", [&closed, "--standby-of"])?;
    let metrics = format!("http://{}", free_address()?);
    let flag = format!("--listen-metrics-urls={metrics}");
    let primary = Cluster::start_with(ServerKind::Etcd, 1, &[&flag])?;
    expect_problem(&metrics, "", [&metrics, "--standby-of"])?;
    ctl(&primary, "user add reader:right")?;
    standby::enable_auth(&primary)?;
    let (endpoints, right) = (primary.endpoints(), password_flag(&primary, "right")?);
    expect_problem(&endpoints, "", ["requires a login", "--standby-password-file"])?;
    expect_problem(&endpoints, &right, ["rejects the standby's login", "--standby-user"])?;
    let reader = format!("{right} --standby-user=reader");
    expect_problem(&endpoints, &reader, ["lacks permissions", "grant-role"])
}

#[test]
#[ignore = "needs etcd"]
fn a_standby_follows_over_tls_as_the_user_of_its_certificate() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --client-cert-auth \
                 --trusted-ca-file=$D/ca.pem";
    let primary = Server::start(ServerKind::Etcd, "https", &pki.expand(flags))?;
    let endpoint = format!("https://{}", primary.address);
    let identity = |name: &str, ca: &str| {
        pki.expand(&format!(
            "--standby-cert-file=$D/{name}.pem --standby-key-file=$D/{name}.key \
             --standby-trusted-ca-file=$D/{ca}.pem"
        ))
    };
    let ca_only = pki.expand("--standby-trusted-ca-file=$D/ca.pem");
    expect_problem(&endpoint, &identity("root", "other-ca"), [&endpoint, "trusted-ca-file"])?;
    expect_problem(&endpoint, &identity("stranger", "ca"), [&endpoint, "--standby-cert-file"])?;
    expect_problem(&endpoint, &ca_only, [&endpoint, "--standby-cert-file"])?;
    expect_problem(&endpoint.replace("https", "http"), "", [&primary.address, "https"])?;

    let flags = identity("root", "ca");
    let mut standby = standby::start(&endpoint, 1, &Vec::from_iter(flags.split_whitespace()))?;
    standby::enable_auth(&standby)?;
    ctl(&standby, "put a 1")?;
    let direct = pki.expand("get a --cacert=$D/ca.pem --cert=$D/root.pem --key=$D/root.key");
    ensure!(ctl_at(&endpoint, &direct)? == "a\n1\n");

    // A primary that rejects the certificate is not lost.
    let flags = identity("client-expired", "ca");
    restart_with(&mut standby, &Vec::from_iter(flags.split_whitespace()))?;
    wait_for_problem(&standby, "--standby-cert-file")?;
    expect_error(ctl(&standby, "standby failover"), "may be the working primary").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn etcd_3_4_with_authentication_is_refused() -> Result<()> {
    if !programs::has_etcd34() {
        return Ok(());
    }
    let primary = Cluster::start(ServerKind::Etcd34, 1)?;
    standby::enable_auth(&primary)?;
    let flag = password_flag(&primary, standby::ROOT_PASSWORD)?;
    expect_problem(&primary.endpoints(), &flag, ["3.4 with authentication", "upgrade it"])
}

#[test]
#[ignore = "needs etcd"]
fn users_have_their_own_rights_and_lose_them_with_the_primary() -> Result<()> {
    let primary = Cluster::start(ServerKind::Etcd, 1)?;
    let password = password_flag(&primary, standby::ROOT_PASSWORD)?;
    let standby = standby::start(&primary.endpoints(), 3, &[&password])?;
    let lines = "user add alice:one; role add a; role grant-permission a readwrite a/ --prefix; \
                 user grant-role alice a; put b/secret 1";
    ctl(&primary, lines)?;
    standby::enable_auth(&primary)?;
    let lease = grant(&primary, 600)?;
    ctl(&primary, &format!("put b/leased 1 --lease={lease}"))?;
    let anonymous = || ctl(&standby, "get b/secret --user=");
    eventually("authentication", || Ok(expect_error(anonymous(), "user name is empty")))?;
    for member in 0..3 {
        let as_alice =
            |line| ctl_at(&standby.endpoint(member), &format!("{line} --user=alice:one"));
        eventually("a login", || Ok(as_alice("put a/1 1")))?;
        let revoke = format!("lease revoke {lease}");
        for line in ["put b/1 1", "get b/secret", "user add eve:x", "standby failover", &revoke] {
            expect_error(as_alice(line), "permission denied")?;
        }
    }

    // A change through the standby applies to all its members before the response.
    ctl(&standby, "role grant-permission a read b/ --prefix")?;
    ctl_at(&standby.endpoint(2), "get b/secret --user=alice:one")?;
    ctl(&primary, "user delete alice; user add alice:two; user grant-role alice a")?;
    let login = |password| ctl(&standby, &format!("get a/1 --user=alice:{password}"));
    eventually("the new password", || Ok(login("two")))?;
    expect_error(login("one"), "authentication failed")?;
    ctl(&standby, SWITCHOVER)?;
    expect_error(login("one"), "authentication failed")?;
    login("two").map(drop)
}

#[test]
fn no_change_through_the_standby_locks_it_out() -> Result<()> {
    let [primary, mut standby] = start_pair(ServerKind::Coracle)?;
    let enabled = standby::enable_auth(&standby).map(|()| String::new());
    expect_error(enabled, "--standby-password-file")?;
    restart_with(&mut standby, &["--standby-user=copy", &password_flag(&primary, "one")?])?;
    standby.wait_healthy()?;
    expect_error(ctl(&standby, "auth enable"), r#"add its user "copy""#)?;
    ctl(&standby, "user add copy:one; user grant-role copy root; auth enable")?;
    for line in ["user delete copy", "user revoke-role copy root"] {
        expect_error(ctl(&standby, line), "another --standby-user")?;
    }

    let change_password = || {
        fs::write(primary.dir().join("input"), "two\n")?;
        let mut passwd =
            standby::command(&standby.endpoint(0), "user passwd copy --interactive=false")?;
        commands::run(passwd.stdin(fs::File::open(primary.dir().join("input"))?))
    };
    expect_error(change_password(), "write the new password")?;
    fs::write(primary.dir().join("one.password"), "two")?;
    change_password()?;
    ctl(&standby, "put a 3 --user=copy:two").map(drop)
}

#[test]
#[ignore = "needs etcd"]
fn an_administrator_who_is_demoted_at_the_primary_cannot_undo_that() -> Result<()> {
    let pki = Pki::new()?;
    // With JWTs, each change of users also outdates the standby's own token.
    let jwt = "--auth-token=jwt,priv-key=$D/root.key,sign-method=HS256,ttl=10m";
    let primary = Cluster::start_with(ServerKind::Etcd, 1, &[&pki.expand(jwt)])?;
    ctl(&primary, "user add admin:one; user grant-role admin root")?;
    standby::enable_auth(&primary)?;
    let password = password_flag(&primary, standby::ROOT_PASSWORD)?;
    let standby = standby::start(&primary.endpoints(), 1, &[&password])?;
    ctl(&primary, "user revoke-role admin root")?;
    let regrant = ctl(&standby, "user grant-role admin root --user=admin:one");
    expect_error(regrant, "permission denied")?;
    ctl(&standby, "put a 1").map(drop)
}
