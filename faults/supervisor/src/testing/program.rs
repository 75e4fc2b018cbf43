//! The command line and the environment of each copy of the program under test.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context, Result};
use coracle_net::tls::TestCertificates;
use coracle_server::system::descriptors;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use super::{
    DIRECTORY_VARIABLE, EXIT_CANNOT_EXECUTE, EXIT_NOT_FOUND, TOKEN_VARIABLE, URL_VARIABLE,
};
use crate::children::current_exe_path;
use crate::local_cluster::LocalCluster;

const ENDPOINTS_VARIABLE: &str = "ETCD_ENDPOINTS";
const DIRECT_ENDPOINTS_VARIABLE: &str = "CORACLE_DIRECT_ENDPOINTS";
/// etcd's etcdctl rejects a flag whose variable is set too. So its variables get this prefix, which
/// `coracle ctl` understands, and which a wrapper removes unless the flag is given.
const CTL_PREFIX: &str = "CORACLE_TEST_";

/// A setting of the cluster that both the program and etcdctl need.
struct Setting {
    variable: &'static str,
    flag: &'static str,
}

const SETTINGS: [Setting; 4] = [
    Setting { variable: ENDPOINTS_VARIABLE, flag: "endpoints" },
    Setting { variable: "CORACLE_TLS_CA", flag: "cacert" },
    Setting { variable: "CORACLE_TLS_CERT", flag: "cert" },
    Setting { variable: "CORACLE_TLS_KEY", flag: "key" },
];

impl Setting {
    fn etcdctl_variable(&self) -> String {
        format!("ETCDCTL_{}", self.flag.to_uppercase())
    }
}

/// The inherited process settings that the supervisor changes for itself, and restores for the
/// program under test.
#[derive(Clone, Copy)]
pub(super) struct InheritedSettings {
    open_files: Rlimit,
    sigttou_handler: libc::sighandler_t,
}

impl InheritedSettings {
    /// Raises the open file limit and ignores `SIGTTOU`, so that the supervisor can relay many
    /// connections and print from a background process group. Returns the original settings.
    pub(super) fn override_for_supervisor() -> io::Result<InheritedSettings> {
        let open_files = getrlimit(Resource::Nofile);
        descriptors::raise_limit()?;
        // SAFETY: the call takes no pointers, and no other code in this process handles this
        // signal.
        let sigttou_handler = unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
        Ok(InheritedSettings { open_files, sigttou_handler })
    }

    fn restore_for(self, command: &mut Command) {
        let restore = move || {
            // SAFETY: the call only restores the signal's original disposition.
            unsafe { libc::signal(libc::SIGTTOU, self.sigttou_handler) };
            Ok(setrlimit(Resource::Nofile, self.open_files)?)
        };
        // SAFETY: the closure makes two system calls, and neither allocates nor takes a lock.
        unsafe { command.pre_exec(restore) };
    }
}

/// The environment of one copy of the program: its endpoints, directory and variables.
#[derive(Clone)]
pub(super) struct CopyEnvironment {
    /// The copy's number, starting at 1.
    number: usize,
    /// The copy's relay URLs, in member order.
    endpoints: Vec<String>,
    directory: PathBuf,
    inherited: InheritedSettings,
    variables: BTreeMap<String, OsString>,
}

/// Builds the environment of each copy, and creates its directory under `directory`.
pub(super) fn create_environments(
    cluster: &LocalCluster,
    fault_url: &str,
    directory: &Path,
    inherited: InheritedSettings,
    certificates: Option<&TestCertificates>,
) -> Result<Vec<CopyEnvironment>> {
    // Prepend to `PATH` a directory that contains only `coracle`, so that `coracle fault` runs
    // this build, and the wrapper of an installed etcdctl.
    let programs = directory.join("bin");
    fs::create_dir(&programs)?;
    symlink(current_exe_path()?, programs.join("coracle"))?;
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    wrap_etcdctl(&path, &programs)?;
    let path = env::join_paths([programs].into_iter().chain(env::split_paths(&path)));
    let path = path.context("TMPDIR must not contain a colon")?;
    let direct = Vec::from_iter(cluster.members.iter().map(|it| it.scheme.url(it.client_port)));
    let clients = cluster.clients.as_ref().context("the cluster has no clients")?;
    let environment = |index: usize| {
        let (number, endpoints) = (index + 1, clients.endpoints(index));
        let directory = directory.join(format!("copy-{number}"));
        fs::create_dir(&directory)?;
        let own: [(&str, OsString); 6] = [
            (DIRECT_ENDPOINTS_VARIABLE, direct.join(",").into()),
            ("CORACLE_COPY", number.to_string().into()),
            (DIRECTORY_VARIABLE, directory.clone().into()),
            (URL_VARIABLE, fault_url.into()),
            (TOKEN_VARIABLE, cluster.token.clone().into()),
            ("PATH", path.clone()),
        ];
        let variables = own.map(|(name, value)| (name.to_owned(), value)).into();
        let mut environment =
            CopyEnvironment { number, endpoints, directory, inherited, variables };
        let files =
            certificates.into_iter().flat_map(|it| [&it.ca, &it.client_cert, &it.client_key]);
        let values =
            [environment.endpoints.join(",").into()].into_iter().chain(files.map(Into::into));
        SETTINGS.iter().zip(values).for_each(|(setting, value)| environment.set(setting, value));
        Ok(environment)
    };
    (0..clients.copy_count).map(environment).collect()
}

/// If `path` has an etcdctl, writes a script to `programs` that runs it on the test's cluster.
fn wrap_etcdctl(path: &OsStr, programs: &Path) -> io::Result<()> {
    let mut candidates = env::split_paths(path).map(|directory| directory.join("etcdctl"));
    let Some(etcdctl) = candidates.find(|file| file.is_file()) else { return Ok(()) };
    symlink(std::path::absolute(etcdctl)?, programs.join(".etcdctl"))?;
    let defaults = SETTINGS.iter().map(|setting| {
        let (flag, name) = (setting.flag, setting.etcdctl_variable());
        format!(
            "case \" $* \" in *' --{flag}'[\\ =]*) ;; \
             *) export {name}=\"${{{name}-${CTL_PREFIX}{name}}}\" ;; esac\n"
        )
    });
    let script = programs.join("etcdctl");
    let defaults = String::from_iter(defaults);
    fs::write(
        &script,
        format!("#!/bin/sh\n{defaults}exec \"$(readlink \"${{0%/*}}/.etcdctl\")\" \"$@\"\n"),
    )?;
    fs::set_permissions(script, fs::Permissions::from_mode(0o755))
}

/// The JSON line that `coracle test` prints if it has no command.
pub(super) fn environments_json(environments: &[CopyEnvironment]) -> Value {
    let first = &environments[0];
    let text = |name: &str| first.variables[name].to_string_lossy();
    let variables = first.variables.keys().map(|name| (name.clone(), json!(text(name))));
    json!({
        "endpoints": first.endpoints,
        "direct_endpoints": Vec::from_iter(text(DIRECT_ENDPOINTS_VARIABLE).split(',')),
        "copies": Vec::from_iter(environments.iter().map(|environment| &environment.endpoints)),
        "url": text(URL_VARIABLE),
        "token": text(TOKEN_VARIABLE),
        "env": Value::Object(variables.collect()),
    })
}

impl CopyEnvironment {
    fn set(&mut self, setting: &Setting, value: OsString) {
        self.variables.insert(format!("{CTL_PREFIX}{}", setting.etcdctl_variable()), value.clone());
        self.variables.insert(setting.variable.to_owned(), value);
    }

    /// This environment with the endpoints that bypass the relays.
    pub(super) fn direct(&self) -> CopyEnvironment {
        let (mut direct, urls) = (self.clone(), &self.variables[DIRECT_ENDPOINTS_VARIABLE]);
        direct.endpoints = urls.to_string_lossy().split(',').map(str::to_owned).collect();
        direct.set(&SETTINGS[0], urls.clone());
        direct
    }

    /// Builds the copy's command. `argv` is the program and its arguments, with placeholders.
    pub(super) fn command(&self, argv: &[OsString]) -> Command {
        let values = self.placeholders();
        let mut command = Command::new(substitute(&argv[0], &values));
        command.args(argv[1..].iter().map(|word| substitute(word, &values)));
        self.inherited.restore_for(command.envs(&self.variables));
        let mentions = |text: &str| argv.iter().any(|word| word.to_string_lossy().contains(text));
        for setting in &SETTINGS {
            // An inherited value would lead to another cluster. A path bypasses the wrapper.
            let name = setting.etcdctl_variable();
            command.env_remove(&name).env_remove(format!("{CTL_PREFIX}{name}"));
            if let Some(value) = self.variables.get(setting.variable) {
                command.env(format!("{CTL_PREFIX}{name}"), value);
                if mentions("/etcdctl") && !mentions(&format!("--{}", setting.flag)) {
                    command.env(name, value);
                }
            }
        }
        command
    }

    fn placeholders(&self) -> [(&'static str, OsString); 9] {
        // Assign the single-endpoint placeholders round-robin, so that the copies are spread over
        // the members.
        let own = &self.endpoints[(self.number - 1) % self.endpoints.len()];
        let endpoints = self.endpoints.join(",");
        let file = |index: usize| {
            self.variables.get(SETTINGS[index].variable).cloned().unwrap_or_default()
        };
        [
            ("{ca-file}", file(1)),
            ("{cert-file}", file(2)),
            ("{key-file}", file(3)),
            ("{hosts}", endpoints.replace("http://", "").replace("https://", "").into()),
            ("{endpoints}", endpoints.into()),
            ("{endpoint}", own.into()),
            ("{endpoint-port}", own.rsplit(':').next().unwrap_or_default().into()),
            ("{copy}", self.number.to_string().into()),
            ("{dir}", self.directory.clone().into()),
        ]
    }
}

/// Replaces the placeholders. `${name}` is left for a shell, and `{{name}}` escapes a literal
/// `{name}`.
fn substitute(word: &OsStr, values: &[(&str, OsString)]) -> OsString {
    let (mut rest, mut result) = (word.as_bytes(), Vec::new());
    'bytes: while let Some((&first, after_first)) = rest.split_first() {
        for (name, value) in values.iter().map(|(name, value)| (name.as_bytes(), value)) {
            let (replacement, length) = match (first, after_first.strip_prefix(name)) {
                (b'$', Some(_)) => (&rest[..=name.len()], name.len() + 1),
                (b'{', Some([b'}', ..])) => (name, name.len() + 2),
                _ if rest.starts_with(name) => (value.as_bytes(), name.len()),
                _ => continue,
            };
            result.extend_from_slice(replacement);
            rest = &rest[length..];
            continue 'bytes;
        }
        result.push(first);
        rest = after_first;
    }
    OsString::from_vec(result)
}

/// The error for a program that cannot be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot run {program:?}: {cause}")]
pub(super) struct SpawnError {
    program: OsString,
    cause: io::Error,
}

impl SpawnError {
    pub(super) fn new(command: &Command, cause: io::Error) -> SpawnError {
        SpawnError { program: command.get_program().to_owned(), cause }
    }

    pub(super) fn exit_code(&self) -> u8 {
        if self.cause.kind() == io::ErrorKind::NotFound {
            EXIT_NOT_FOUND
        } else {
            EXIT_CANNOT_EXECUTE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_placeholders_are_replaced() {
        let values = [("{copy}", "2".into()), ("{dir}", "/tmp/{copy}".into())];
        for (word, expected) in [
            (&b"--name=n{copy}:80{copy}0"[..], &b"--name=n2:8020"[..]),
            (b"{dir}/x", b"/tmp/{copy}/x"),
            (b"${copy} {{copy}} {other} {copy", b"${copy} {copy} {other} {copy"),
            (b"{\"n\":{copy}}\xff", b"{\"n\":2}\xff"),
        ] {
            assert_eq!(substitute(OsStr::from_bytes(word), &values).as_bytes(), expected);
        }
    }
}
