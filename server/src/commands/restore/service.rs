//! Asks systemd how it would start the member. systemd reads the files in `/etc/coracle`, not
//! `serve`, so a shell does not have these settings.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use coracle_tools::utl::Owner;

use super::{Given, environment_file};
use crate::config::Config;

const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,NeedDaemonReload,User,Group,\
    WorkingDirectory,Environment,EnvironmentFiles,UnsetEnvironment,ExecStart,PrivateTmp,\
    RootDirectory,RootImage,BindPaths,TemporaryFileSystem";
const USE_FLAGS: &str = "pass --data-dir, --name and --initial-cluster instead";

pub(super) struct Service {
    pub(super) unit: String,
    /// The lines of `systemctl show`.
    properties: String,
    environment: BTreeMap<String, String>,
}

impl Service {
    /// `None` without a running systemd, and if the unit is missing or masked.
    pub(super) fn find(unit: &str) -> Result<Option<Service>> {
        let Some(properties) = output("systemctl", &["show", PROPERTIES, "--", unit]) else {
            return Ok(None);
        };
        let version = output("systemctl", &["--version"]).unwrap_or_default();
        let version = version.split_whitespace().nth(1).and_then(|number| number.parse().ok());
        Service::of(unit, properties, version.unwrap_or(u32::MAX))
    }

    fn of(unit: &str, properties: String, systemd: u32) -> Result<Option<Service>> {
        let mut service =
            Service { unit: unit.to_owned(), properties, environment: BTreeMap::new() };
        if service.property("LoadState") != "loaded" {
            return Ok(None);
        }
        let id = service.all("Id").next().unwrap_or(unit).to_owned();
        service.unit = id;
        ensure!(
            service.property("NeedDaemonReload") != "yes",
            "{} has changed on disk; run `systemctl daemon-reload` first",
            service.unit
        );
        service.environment = service.read_environment(systemd)?;
        Ok(Some(service))
    }

    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let values = self.properties.lines().filter_map(|line| line.split_once('='));
        values.filter(move |(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }

    fn property<'a>(&'a self, name: &'a str) -> &'a str {
        self.all(name).next().unwrap_or_default()
    }

    /// The variables in the order of systemd.exec(5): files override `Environment=`.
    fn read_environment(&self, systemd: u32) -> Result<BTreeMap<String, String>> {
        let words = |name| {
            let unreadable = || format!("cannot read {name}= of {}; {USE_FLAGS}", self.unit);
            shlex::split(self.property(name)).with_context(unreadable)
        };
        let mut variables = BTreeMap::new();
        for word in words("Environment")? {
            variables.extend(word.split_once('=').map(|(name, it)| (name.into(), it.into())));
        }
        for line in self.all("EnvironmentFiles") {
            let (path, option) = line.rsplit_once(" (ignore_errors=").unwrap_or((line, ""));
            ensure!(!path.contains(['*', '?', '[']), "{} reads {path}; {USE_FLAGS}", self.unit);
            match fs::read_to_string(path) {
                Ok(text) => variables.extend(environment_file::parse(&text, systemd)),
                Err(error) if error.kind() == ErrorKind::NotFound && option == "yes)" => {}
                Err(error) => bail!("cannot read {path}, the settings of {}: {error}", self.unit),
            }
        }
        let unset = words("UnsetEnvironment")?;
        variables
            .retain(|name, it| !unset.contains(name) && !unset.contains(&format!("{name}={it}")));
        Ok(variables)
    }

    /// The arguments of `serve` in `ExecStart=`, with their variables expanded.
    fn arguments(&self) -> Result<Vec<String>> {
        let line = self.property("ExecStart").split_once("argv[]=").unwrap_or_default().1;
        let mut words = Vec::new();
        for word in line.split(" ; ignore_errors=").next().unwrap_or_default().split(' ') {
            match word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
                Some(name) => {
                    let value = self.environment.get(name).map_or("", String::as_str);
                    words.extend(shlex::split(value).context("unterminated quote")?);
                }
                None => words.push(self.expand(word)),
            }
        }
        let program = words.first().and_then(|path| Path::new(path).file_name()?.to_str());
        match (program, words.get(1).map(String::as_str)) {
            (Some(name), Some("serve")) if name.starts_with("coracle") => Ok(words.split_off(2)),
            (Some("coracle" | "etcd"), _) => Ok(words.split_off(1)),
            _ => bail!("it does not run `coracle serve` directly"),
        }
    }

    /// Replaces each `${NAME}`.
    fn expand(&self, mut word: &str) -> String {
        let mut expanded = String::new();
        while let Some((before, rest)) = word.split_once("${")
            && let Some((name, after)) = rest.split_once('}')
        {
            expanded += before;
            expanded += self.environment.get(name).map_or("", String::as_str);
            word = after;
        }
        expanded + word
    }

    /// The configuration of the service's next start, overridden by `given`.
    pub(super) fn config(&self, given: &Given) -> Result<Config> {
        let read = || {
            let remaps = ["RootDirectory", "RootImage", "BindPaths", "TemporaryFileSystem"];
            if let Some(name) = remaps.iter().find(|name| !self.property(name).is_empty()) {
                bail!("with {name}=, its paths may resolve differently");
            }
            // Relative paths in its settings begin at its working directory.
            let (own, its) = (env::current_dir()?, self.property("WorkingDirectory"));
            env::set_current_dir(Path::new("/").join(its.trim_start_matches(['!', '-'])))?;
            let environment = Vec::from_iter(self.environment.clone());
            let config = self.arguments().and_then(|it| given.apply(&it, &environment));
            env::set_current_dir(own)?;
            let config = config?;
            let is_temporary =
                |path: &Path| path.starts_with("/tmp") || path.starts_with("/var/tmp");
            let paths = [Some(&*config.data_dir), config.wal_dir.as_deref()];
            ensure!(
                matches!(self.property("PrivateTmp"), "" | "no")
                    || !paths.into_iter().flatten().any(is_temporary),
                "its data is in its private /tmp, which systemd deletes when the service stops"
            );
            Ok(config)
        };
        read().map_err(|error: anyhow::Error| {
            anyhow::anyhow!("cannot use the settings of {}: {error:#}; {USE_FLAGS}", self.unit)
        })
    }

    /// Also fails between two attempts of a service that keeps crashing, when no lock shows it.
    pub(super) fn check_stopped(&self) -> Result<()> {
        let unit = &self.unit;
        ensure!(
            matches!(self.property("ActiveState"), "inactive" | "failed"),
            "a member is running here; run `systemctl stop {unit}` on all members first"
        );
        Ok(())
    }

    pub(super) fn owner(&self) -> Result<Owner> {
        let user = self.all("User").next().unwrap_or("root");
        let number = |text: Option<String>| text?.trim().parse().ok();
        let group = match self.all("Group").next() {
            None => number(output("id", &["-g", "--", user])),
            Some(group) => group.parse().ok().or_else(|| {
                output("getent", &["group", "--", group])?.split(':').nth(2)?.parse().ok()
            }),
        };
        let found =
            user.parse().ok().or_else(|| number(output("id", &["-u", "--", user]))).zip(group);
        let (user, group) =
            found.with_context(|| format!("the user {user} of {} does not exist", self.unit))?;
        Ok(Owner { user, group })
    }

    /// Lets this process read S3 as the service does, unless the shell has its own settings.
    pub(super) fn export_s3_settings(&self) {
        if env::vars_os().any(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
            return;
        }
        for (name, value) in self.environment.iter().filter(|(name, _)| name.starts_with("AWS_")) {
            // SAFETY: the command has not started any thread yet.
            unsafe { env::set_var(name, value) };
        }
    }
}

/// The output of a program that exists and succeeds.
fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(properties: &str) -> Result<Service> {
        let properties = format!("Id=coracle.service\nLoadState=loaded\n{properties}");
        Ok(Service::of("coracle", properties, 257)?.expect("it is loaded"))
    }

    #[test]
    fn files_override_the_unit_and_fill_in_its_command() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a b.env");
        fs::write(&file, "ETCD_DATA_DIR=/srv/data\nFLAGS='--name n1'\n").unwrap();
        let service = service(&format!(
            "Environment=ETCD_DATA_DIR=/var/lib/coracle \"WAL=/a b\" GONE=1\n\
             EnvironmentFiles=/missing (ignore_errors=yes)\n\
             EnvironmentFiles={} (ignore_errors=no)\nUnsetEnvironment=GONE\n\
             ExecStart={{ path=/bin/coracle ; argv[]=/bin/coracle serve $FLAGS $NONE \
             --wal-dir=${{WAL}}/log ; ignore_errors=no ; pid=0 }}",
            file.display()
        ))
        .unwrap();
        assert_eq!(service.arguments().unwrap(), ["--name", "n1", "--wal-dir=/a b/log"]);
        assert_eq!(service.environment["ETCD_DATA_DIR"], "/srv/data");
        assert!(!service.environment.contains_key("GONE"));
    }

    #[test]
    fn settings_that_cannot_be_known_are_an_error() {
        for (properties, expected) in [
            ("NeedDaemonReload=yes", "daemon-reload"),
            ("EnvironmentFiles=/missing (ignore_errors=no)", "cannot read /missing"),
            ("EnvironmentFiles=/etc/*.env (ignore_errors=yes)", "reads /etc/*.env"),
            ("ExecStart={ argv[]=/bin/sh -c coracle ; ignore_errors=no }", "directly"),
        ] {
            let error = service(properties).and_then(|it| it.arguments()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(Service::of("coracle", "LoadState=masked".to_owned(), 257).unwrap().is_none());
    }
}
