//! A test fixture of members with `--join`, TLS and a root password. Each member keeps its command
//! line throughout a test.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{ServerKind, http_get, initial_cluster};
use coracle_tests::commands::run;
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, Member};
use coracle_tests::subprocess::free_address;
use coracle_tests::tls::pki::Pki;
use coracle_tests::wait::eventually;
use coracle_tests::{commands, programs};

const SECURITY_FLAGS: &str = "--cert-file=$D/peer.pem --key-file=$D/peer.key \
    --trusted-ca-file=$D/ca.pem --peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key \
    --peer-trusted-ca-file=$D/ca.pem --client-cert-auth --peer-client-cert-auth \
    --root-password-file=$D/password";
const ADMIN_FLAGS: &str =
    "--cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key --user=root:secret";

pub(super) struct Machines {
    pub(super) members: Vec<Member>,
    /// The length of each member's log before its last start.
    log_offsets: Vec<usize>,
    /// The certificates. Their directory also holds the members' data, so this field must be
    /// dropped last.
    pki: Pki,
}

impl Machines {
    /// Creates `count` members, of which the first `initial_members` get `--initial-cluster`. In
    /// `flags`, `$D` expands to the test's directory.
    pub(super) fn new(count: usize, initial_members: usize, flags: &str) -> Result<Machines> {
        let pki = Pki::new()?;
        fs::write(pki.dir().join("password"), "secret\r\n")?;
        let flags = pki.expand(&format!("{SECURITY_FLAGS} {DEFAULT_ELECTION_TIMEOUT} {flags}"));
        let flags = Vec::from_iter(flags.split_whitespace());
        let mut members = Vec::new();
        for index in 0..count {
            let mut member =
                Member::new(ServerKind::Coracle, pki.dir(), &format!("n{index}"), &flags)?;
            member.client_url = member.client_url.replace("http", "https");
            member.peer_url = member.peer_url.replace("http", "https");
            member.health_address = free_address()?.to_string();
            member.flags.push(format!("--listen-metrics-urls=http://{}", member.health_address));
            members.push(member);
        }
        let list = format!("--initial-cluster={}", initial_cluster(&members[..initial_members]));
        let join = format!("--join={}", endpoints(&members[..count.min(3)]));
        members[..initial_members].iter_mut().for_each(|member| member.flags.push(list.clone()));
        members.iter_mut().for_each(|member| member.flags.push(join.clone()));
        Ok(Machines { members, log_offsets: vec![0; count], pki })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.pki.dir().join(name)
    }

    pub(super) fn start(&mut self, indexes: &[usize]) -> Result<()> {
        indexes.iter().try_for_each(|&index| {
            self.log_offsets[index] = self.members[index].log().len();
            self.members[index].start()
        })
    }

    /// Kills the members, and deletes their data.
    pub(super) fn wipe(&mut self, indexes: &[usize]) -> Result<()> {
        indexes.iter().for_each(|&index| self.members[index].kill());
        let dirs = indexes.iter().map(|&index| &self.members[index].data_dir);
        Ok(dirs.filter(|dir| dir.exists()).try_for_each(fs::remove_dir_all)?)
    }

    /// Whether the member has logged `text` since its last start.
    pub(super) fn has_logged(&self, index: usize, text: &str) -> bool {
        self.members[index].log()[self.log_offsets[index]..].contains(text)
    }

    pub(super) fn wait_for_any_log(&mut self, index: usize, texts: &[&str]) -> Result<()> {
        eventually(texts[0], || {
            self.members[index].ensure_running()?;
            Ok(texts.iter().any(|text| self.has_logged(index, text)))
        })
        .with_context(|| self.members[index].log_tail())
    }

    /// Waits until the member logs `reason` as its reason for waiting. The member must pass
    /// liveness probes, but must not be ready or serve clients.
    pub(super) fn expect_waiting(&mut self, index: usize, reason: &str) -> Result<()> {
        self.wait_for_any_log(index, &[reason, SERVING_LOG_LINE])?;
        let member = &self.members[index];
        ensure!(!self.has_logged(index, SERVING_LOG_LINE), "{}", member.log_tail());
        ensure!(http_get(&member.health_address, "/livez")? == "ok\n");
        let page = http_get(&member.health_address, "/readyz")?;
        ensure!(page.contains("the member is waiting"), "{page:?}\n{}", member.log_tail());
        Ok(())
    }

    /// Waits until `/readyz` reports a wait reason that contains `text`, and returns that reason.
    /// `text` must also be in the log.
    pub(super) fn wait_for_reason(&mut self, index: usize, text: &str) -> Result<String> {
        let member = &mut self.members[index];
        let found = eventually(text, || {
            member.ensure_running()?;
            let page = http_get(&member.health_address, "/readyz").unwrap_or_default();
            let line = page.lines().find(|line| line.starts_with("waiting") && line.contains(text));
            Ok(line.and_then(|line| line.split_once(": ")).map(|(_, reason)| reason.to_owned()))
        });
        let reason = found.with_context(|| self.members[index].log_tail())?;
        self.wait_for_any_log(index, &[text])?;
        Ok(reason)
    }

    /// Runs the command that the member suggests in its wait reason containing `text`, after
    /// substituting `placeholders`. Returns the command's output; `diagnose` may exit with 1.
    pub(super) fn run_suggested_command(
        &mut self,
        index: usize,
        text: &str,
        placeholders: &[(&str, &str)],
    ) -> Result<String> {
        let reason = self.wait_for_reason(index, text)?;
        let line = reason.split('`').find(|it| it.starts_with("coracle ")).context("a command")?;
        let line = placeholders.iter().fold(line.to_owned(), |it, (from, to)| it.replace(from, to));
        let mut command = commands::isolated(programs::coracle()?);
        command.args(line.split(' ').skip(1));
        if line.starts_with("coracle ctl") {
            command.args(self.pki.expand(ADMIN_FLAGS).split(' '));
        }
        if line.contains("diagnose") {
            let output = command.output()?;
            return Ok(String::from_utf8([output.stdout, output.stderr].concat())?);
        }
        command.envs(commands::timeout_variables());
        // A cluster accepts a removal only after its members have been connected for five seconds.
        eventually(&line, || Ok(run(&mut command)))
    }

    /// Restarts the member with an additional flag, which overrides earlier ones.
    pub(super) fn restart_with(&mut self, index: usize, flag: &str) -> Result<()> {
        self.members[index].kill();
        self.members[index].flags.push(flag.to_owned());
        self.start(&[index])
    }

    /// Starts the member, which must exit with an error and log `reason`.
    pub(super) fn expect_start_failure(&mut self, index: usize, reason: &str) -> Result<()> {
        self.start(&[index])?;
        let has_failed = !self.members[index].wait_for_exit()?.success();
        ensure!(has_failed && self.has_logged(index, reason), self.members[index].log_tail());
        Ok(())
    }

    /// Waits until the members in `indexes` are healthy, and checks that they are voters and the
    /// cluster's only members. Returns the output of `member list`.
    pub(super) fn expect_voters(&mut self, indexes: &[usize]) -> Result<String> {
        for &index in indexes {
            self.wait_for_any_log(index, &[VOTER_LOG_LINE])?;
            self.wait_for_any_log(index, &["published local member"])?;
            self.members[index].wait_healthy()?;
        }
        let list = self.ctl("member list")?;
        let is_voter = |index| {
            list.lines().any(|it| it.contains(&format!(", n{index}, ")) && it.ends_with("false"))
        };
        ensure!(list.lines().count() == indexes.len() && indexes.iter().all(is_voter), "{list}");
        Ok(list)
    }

    pub(super) fn admin(&self) -> AdminClient {
        AdminClient { flags: self.pki.expand(ADMIN_FLAGS), endpoints: endpoints(&self.members) }
    }

    /// Runs an idempotent `ctl` command, retrying until the cluster has a leader.
    pub(super) fn ctl(&self, line: &str) -> Result<String> {
        self.admin().run(line)
    }

    /// Removes the member that has the peer URL of member `index` from the cluster, if there is
    /// one.
    pub(super) fn remove(&self, index: usize) -> Result<()> {
        let url = format!("{},", self.members[index].peer_url);
        eventually("the removal", || {
            let list = self.ctl("member list")?;
            let id = list.lines().find(|it| it.contains(&url)).and_then(|it| it.split(',').next());
            if let Some(id) = id {
                self.admin().command(&format!("member remove {id}"))?.output()?;
            }
            Ok(id.is_none())
        })
    }
}

pub(super) const SERVING_LOG_LINE: &str = "ready to serve client requests";
/// The log line that shows that a member is a voter: it notifies systemd only after its promotion.
pub(super) const VOTER_LOG_LINE: &str = "notified init daemon";

/// Runs `coracle ctl` as the root user.
pub(super) struct AdminClient {
    flags: String,
    pub(super) endpoints: String,
}

impl AdminClient {
    /// Returns a client that connects only to `member` and authenticates only by certificate. A
    /// failed password login would be retried for a long time.
    pub(super) fn without_password(self, member: &Member) -> AdminClient {
        let flags = self.flags.replace(" --user=root:secret", "");
        AdminClient { flags, endpoints: member.client_url.clone() }
    }

    pub(super) fn command(&self, line: &str) -> Result<Command> {
        let mut command = commands::coracle_ctl()?;
        command.args(["--endpoints", &self.endpoints]).args(self.flags.split(' '));
        command.args(line.split(' '));
        Ok(command)
    }

    pub(super) fn run(&self, line: &str) -> Result<String> {
        eventually(line, || Ok(run(&mut self.command(line)?)))
    }
}

fn endpoints(members: &[Member]) -> String {
    Vec::from_iter(members.iter().map(|member| member.client_url.as_str())).join(",")
}
