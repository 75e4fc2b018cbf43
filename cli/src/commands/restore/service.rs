//! Queries systemd for how it would start the member. The files in `/etc/coracle` are read by
//! systemd, not by `serve`, so a shell does not have these settings.

use std::io::{ErrorKind, Read};
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, anyhow, bail, ensure};
use coracle_server::config::Config;
use coracle_tools::utl::Owner;

use super::{SettingMap, configure, environment_file, is_env_var_set};

/// Variables that systemd sets only when it starts the service. Unless the service is running,
/// their values are unknown, so this module expands `${NAME}` to the placeholder `${NAME?}`.
const RUNTIME_VARIABLES: &str = "STATE_DIRECTORY CACHE_DIRECTORY LOGS_DIRECTORY RUNTIME_DIRECTORY \
    CONFIGURATION_DIRECTORY CREDENTIALS_DIRECTORY HOME USER LOGNAME TMPDIR INVOCATION_ID";
/// Wrapper programs that change neither the paths nor the environment of the command they run.
const WRAPPERS: [&str; 5] = ["chrt", "ionice", "nice", "numactl", "taskset"];
const AWS_CREDENTIAL_VARIABLES: &str =
    "ACCESS_KEY_ID PROFILE SHARED_CREDENTIALS_FILE WEB_IDENTITY_TOKEN_FILE";

pub(super) struct SystemdService {
    pub(super) unit: String,
    /// The output of `systemctl show`.
    properties: String,
    /// Whether the member's settings are taken from this unit.
    pub(super) provides_settings: bool,
}

impl SystemdService {
    /// Looks up `unit`. `None` if there is no systemd, or if the unit is missing or masked.
    pub(super) fn find(unit: &str) -> Option<SystemdService> {
        let properties =
            command_output("systemctl", &["show", "--", unit]).filter(|_| !unit.is_empty())?;
        let mut service =
            SystemdService { unit: unit.to_owned(), properties, provides_settings: true };
        service.unit = service.property("Id").unwrap_or(unit).to_owned();
        (service.property("LoadState")? == "loaded").then_some(service)
    }

    fn property_values(&self, name: &str) -> impl Iterator<Item = &str> {
        let values = self.properties.lines().filter_map(|line| line.split_once('='));
        values.filter(move |(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }

    fn property<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.property_values(name).next()
    }

    /// Collects the unit's environment into `variables`, in the order of systemd.exec(5): later
    /// sources override earlier ones. After an error, `variables` still has those that could be
    /// determined.
    fn environment(&self, variables: &mut SettingMap) -> Result<()> {
        let words = |name| shlex::split(self.property(name).unwrap_or("")).context(name);
        let unknown = |name: &str| format!("${{{name}?}}");
        let manager = command_output("systemctl", &["show-environment"]).unwrap_or_default();
        for (name, it) in manager.lines().filter_map(|line| line.split_once('=')) {
            let it = it.trim_start_matches("$'").trim_end_matches('\'');
            variables
                .insert(name.into(), if it.contains('\\') { unknown(name) } else { it.into() });
        }
        let running = self.property("MainPID").map(|id| format!("/proc/{id}/environ"));
        let running = running.and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
        for name in RUNTIME_VARIABLES.split(' ') {
            let value = find_variable(&running, name).unwrap_or_else(|| unknown(name));
            variables.insert(name.into(), value);
        }
        let init = fs::read_to_string("/proc/1/environ");
        for name in words("PassEnvironment")? {
            let value = init.as_ref().map_or(Some(unknown(&name)), |all| find_variable(all, &name));
            variables.extend(value.filter(|_| !variables.contains_key(&name)).map(|it| (name, it)));
        }
        if let [name] = &words("StateDirectory")?[..] {
            variables.insert("STATE_DIRECTORY".to_owned(), format!("/var/lib/{name}"));
        }
        for word in words("Environment")? {
            variables.extend(word.split_once('=').map(|(name, it)| (name.into(), it.into())));
        }
        let version = command_output("systemctl", &["--version"]).unwrap_or_default();
        let systemd = version.split_whitespace().find_map(|it| it.parse().ok()).unwrap_or(u32::MAX);
        // A dependency or `ExecStartPre=` may create an environment file in /run at the next start.
        let mut needed = self.property_values("Requires").chain(self.property_values("Wants"));
        let is_prepared =
            needed.any(|it| it.contains(".service")) || self.property("ExecStartPre").is_some();
        let mut outcome = Ok(());
        for line in self.property_values("EnvironmentFiles") {
            let (path, option) = line.rsplit_once(" (ignore_errors=").unwrap_or((line, ""));
            let is_optional = option == "yes)" && !(path.contains("/run/") && is_prepared);
            match fs::read_to_string(path) {
                Ok(text) => variables.extend(environment_file::parse(&text, systemd)),
                _ if path.contains(['*', '?', '[']) => {
                    outcome = Err(anyhow!("EnvironmentFile={path} is a pattern"));
                }
                Err(error) if error.kind() == ErrorKind::NotFound && is_optional => {}
                Err(error) => outcome = Err(anyhow!("cannot read EnvironmentFile={path}: {error}")),
            }
        }
        let unset = words("UnsetEnvironment")?;
        variables
            .retain(|name, it| !unset.contains(name) && !unset.contains(&format!("{name}={it}")));
        outcome
    }

    /// The expanded arguments of `serve` in `ExecStart=`.
    fn arguments(&self, environment: &SettingMap) -> Result<Vec<String>> {
        let value = |name: &str| environment.get(name).map_or("", String::as_str);
        let expand = |text: &str| {
            let mut parts = text.split("${");
            let first = parts.next().unwrap_or_default().to_owned();
            parts.fold(first, |done, part| match part.split_once('}') {
                Some((name, rest)) if !name.contains(':') => done + value(name) + rest,
                _ => done + "${" + part,
            })
        };
        let line = self.property("ExecStart").and_then(|it| it.split_once("argv[]="));
        let mut words = Vec::new();
        for word in line.unwrap_or_default().1.split(' ').take_while(|word| *word != ";") {
            match word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
                Some(name) => words.extend(shlex::split(value(name)).context(word.to_owned())?),
                None => words.push(Vec::from_iter(word.split("$$").map(expand)).join("$")),
            }
        }
        let is_option = |word: &str| word.starts_with(|it: char| it == '-' || it.is_ascii_digit());
        let names = words.iter().map(|word| word.rsplit('/').next().unwrap_or(word));
        let mut rest = names.skip_while(|name| WRAPPERS.contains(name) || is_option(name));
        let count = match (rest.next(), rest.next()) {
            (Some(name), Some("serve")) if name.starts_with("coracle") => rest.count(),
            (Some("coracle" | "etcd"), first) => first.into_iter().chain(rest).count(),
            _ => bail!("ExecStart= does not run `coracle serve` directly"),
        };
        let arguments = words.split_off(words.len() - count);
        let path = self
            .property("ExecStart")
            .and_then(|it| it.split(' ').find_map(|it| it.strip_prefix("path=")));
        for program in words.iter().map(|it| &**it).chain(path).filter(|it| it.starts_with('/')) {
            let mut start = [0; 2];
            _ = fs::File::open(program).and_then(|mut file| file.read_exact(&mut start));
            ensure!(start != *b"#!", "ExecStart= runs the script {program}");
        }
        Ok(arguments)
    }

    /// The configuration that the service will next start with, with `overrides` applied.
    pub(super) fn config(&self, overrides: &SettingMap) -> Result<Config> {
        let is_on = |name| self.property(name).is_some_and(|value| value != "no");
        ensure!(!is_on("NeedDaemonReload"), "it has changed; run `systemctl daemon-reload` first");
        for name in "RootDirectory RootImage MountImages BindPaths TemporaryFileSystem".split(' ') {
            ensure!(!is_on(name), "with {name}=, its paths may resolve differently");
        }
        let mut environment = SettingMap::new();
        self.environment(&mut environment)?;
        let arguments = self.arguments(&environment)?;
        let settings = format!("{} {environment:?}", arguments.join(" ")).to_lowercase();
        let is_empty = ["data-dir= ", "data-dir  "].iter().any(|it| settings.contains(it));
        ensure!(!is_empty, "--data-dir expands to nothing");
        let has_file = settings.replace('_', "-").contains("config-file");
        let mut binds = self.property_values("BindReadOnlyPaths").flat_map(|it| it.split(' '));
        let moves =
            binds.any(|it| it.trim_start_matches('-').split(':').next() != it.split(':').nth(1));
        ensure!(!(has_file && moves), "BindReadOnlyPaths= may replace its configuration file");
        // Resolve relative paths against the service's working directory.
        let own = env::current_dir()?;
        self.enter_working_directory()?;
        let config = configure(overrides, arguments, environment);
        env::set_current_dir(own).context("run `cd /` first")?;
        let mut config = config?;
        if config.backup_to.take_if(|it| it.to_string().contains("?}")).is_some() {
            eprintln!(
                "Warning: --backup-to is known only at the start; pass it to have it checked"
            );
        }
        let names = format!("{} {}", config.node.name, config.node.initial_cluster_token);
        ensure!(!names.contains("?}"), "--name or the token is known only at the start: {names}");
        let wal_dir = config.wal_dir.as_deref().unwrap_or(&config.data_dir);
        for (flag, path) in [("data-dir", &*config.data_dir), ("wal-dir", wal_dir)] {
            let text = path.to_string_lossy();
            ensure!(!text.contains("?}"), "--{flag} is known only at the start: {text}");
            self.check_is_kept(flag, path)?;
        }
        Ok(config)
    }

    pub(super) fn enter_working_directory(&self) -> Result<()> {
        let dir = self.property("WorkingDirectory").unwrap_or("/").trim_start_matches(['!', '-']);
        let home = self.passwd_field(5).filter(|_| dir == "~");
        env::set_current_dir(home.as_deref().unwrap_or(dir)).context("WorkingDirectory=")
    }

    /// Fails if systemd deletes `path`, the value of `flag`, whenever the service stops.
    pub(super) fn check_is_kept(&self, flag: &str, path: &Path) -> Result<()> {
        let is_private = self.property("PrivateTmp").is_some_and(|value| value != "no");
        let is_temporary = path.starts_with("/tmp") || path.starts_with("/var/tmp");
        ensure!(!(is_temporary && is_private), "PrivateTmp= deletes its --{flag}");
        Ok(())
    }

    /// Fails unless the service is stopped. Unlike the data directory's lock, this check also
    /// detects a crash-looping service that is between two restarts.
    pub(super) fn check_stopped(&self) -> Result<()> {
        ensure!(
            matches!(self.property("ActiveState"), Some("inactive" | "failed")),
            "a member is running here; run `systemctl stop {}` on all members first",
            self.unit
        );
        Ok(())
    }

    /// A field of the service user's entry in passwd(5).
    fn passwd_field(&self, field: usize) -> Option<String> {
        getent_field("passwd", self.property("User").unwrap_or("root"), field)
    }

    /// The user and group that must own the restored files. `None` for root, who can use the files
    /// of any owner.
    pub(super) fn owner(&self, data_dir: &Path) -> Result<Option<Owner>> {
        // A dynamic user exists only while the service runs.
        if self.property("DynamicUser") == Some("yes") {
            return Ok(data_dir.ancestors().find_map(Owner::of_path));
        }
        let Some(name) = self.property("User") else { return Ok(None) };
        let id = |text: &str, found: Option<String>| found.as_deref().unwrap_or(text).parse().ok();
        let group = self.property("Group");
        let found = group.map_or_else(|| self.passwd_field(3), |it| getent_field("group", it, 2));
        let ids = id(name, self.passwd_field(2)).zip(id(group.unwrap_or(name), found));
        let (user, group) = ids.with_context(|| format!("User={name} or its group is unknown"))?;
        Ok(Some(Owner { user, group }))
    }

    /// Exports the service's AWS variables, so that this process reads S3 as the service does,
    /// unless the shell has its own credentials.
    pub(super) fn export_s3_settings(&self) {
        if AWS_CREDENTIAL_VARIABLES.split(' ').any(|name| is_env_var_set(&format!("AWS_{name}"))) {
            return;
        }
        let mut all = SettingMap::new();
        _ = self.environment(&mut all);
        all.retain(|_, value| !value.contains("?}"));
        let home = all.remove("HOME").or_else(|| self.passwd_field(5));
        let home = home.filter(|it| Path::new(it).join(".aws").exists());
        // SAFETY: the command has not started any thread yet.
        unsafe {
            env::remove_var("AWS_SECRET_ACCESS_KEY");
            env::remove_var("AWS_SESSION_TOKEN");
            all.retain(|name, _| name.starts_with("AWS_") && !is_env_var_set(name));
            all.iter().for_each(|(name, value)| env::set_var(name, value));
            home.inspect(|home| env::set_var("HOME", home));
        }
    }
}

/// The value of `name` in `environ`, the content of `/proc/PID/environ`.
fn find_variable(environ: &str, name: &str) -> Option<String> {
    environ.split('\0').find_map(|it| Some(it.strip_prefix(name)?.strip_prefix('=')?.into()))
}

fn getent_field(database: &str, name: &str, field: usize) -> Option<String> {
    command_output("getent", &[database, "--", name])?.split(':').nth(field).map(str::to_owned)
}

/// The standard output of `program`; `None` if it is missing or fails.
fn command_output(program: &str, arguments: &[&str]) -> Option<String> {
    let command_output = Command::new(program).args(arguments).output().ok()?;
    command_output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&command_output.stdout).into_owned())
}
