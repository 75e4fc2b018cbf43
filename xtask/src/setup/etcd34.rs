//! Finds etcd 3.4, which only Debian 12 and Ubuntu 24.04 have as packages.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::apt::{self, Distribution};
use super::version::Version;

const SERVER_ENV_VAR: &str = "ETCD34_BIN";
const CLIENT_ENV_VAR: &str = "ETCDCTL34_BIN";

pub(crate) enum Etcd34 {
    Found { server: PathBuf, client: PathBuf },
    Absent { reason: String },
}

impl Etcd34 {
    /// Takes the binaries from the environment variables, or else from the distribution's packages.
    /// A failed download is an error, so that it cannot silently reduce test coverage.
    pub(crate) fn find() -> Result<Etcd34> {
        let is_chosen =
            env::var_os(SERVER_ENV_VAR).is_some() || env::var_os(CLIENT_ENV_VAR).is_some();
        let [server, client] = if is_chosen {
            let chosen = |name| -> Result<PathBuf> {
                let path = env::var_os(name).with_context(|| format!("set {name} too"))?;
                Ok(std::path::absolute(path)?)
            };
            [chosen(SERVER_ENV_VAR)?, chosen(CLIENT_ENV_VAR)?]
        } else if Distribution::current() == Distribution::Other {
            return Ok(Etcd34::absent("there is no Debian package"));
        } else {
            [apt::unpack("etcd-server", "etcd")?, apt::unpack("etcd-client", "etcdctl")?]
        };
        for (program, argument) in [(&server, "--version"), (&client, "version")] {
            let shown = crate::paths::display(program);
            let version =
                Version::from_command(Command::new(program).env("ETCDCTL_API", "3").arg(argument))
                    .with_context(|| format!("{shown} does not print its version"))?;
            if !version.is_in_series("3.4") {
                ensure!(
                    !is_chosen,
                    "{SERVER_ENV_VAR} and {CLIENT_ENV_VAR} must be etcd 3.4, \
                     but {shown} is {version}"
                );
                return Ok(Etcd34::absent(&format!("this distribution has {version}")));
            }
            println!("    {shown} {version}");
        }
        Ok(Etcd34::Found { server, client })
    }

    fn absent(cause: &str) -> Etcd34 {
        println!("    etcd 3.4 will not be tested: {cause}");
        Etcd34::Absent { reason: format!("{cause}; set {SERVER_ENV_VAR} and {CLIENT_ENV_VAR}") }
    }

    /// Sets the environment variables that give a test the binaries' paths, or make it skip its
    /// etcd 3.4 cases.
    pub(crate) fn set_environment(&self, command: &mut Command) {
        const SKIP_ENV_VAR: &str = "CORACLE_WITHOUT_ETCD34";
        match self {
            Etcd34::Found { server, client } => command
                .env(SERVER_ENV_VAR, server)
                .env(CLIENT_ENV_VAR, client)
                .env_remove(SKIP_ENV_VAR),
            Etcd34::Absent { .. } => command.env(SKIP_ENV_VAR, "1"),
        };
    }
}
