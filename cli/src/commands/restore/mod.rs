//! `coracle restore`: finds the settings of this machine's member, and restores it.
//!
//! The data directory and the member list always come from the settings that the member will start
//! with. Falling back to a default could restore into a directory that no member reads.

mod environment_file;
mod peers;
mod service;

use std::collections::BTreeMap;
use std::env;
use std::path::{self, Path};

use anyhow::{Context, Result, anyhow, bail, ensure};
use coracle_backup::destination::Address;
use coracle_ctl::args::{FlagError, ParsedArgs};
use coracle_ctl::{Outline, describe_flag};
use coracle_net::urls::parse_initial_cluster;
use coracle_server::config::{self, Config};
use coracle_tools::utl::{
    self, ContainerImage, DataDir, MemberSettings, RESTORE_FLAGS, WaitingMember,
};

use self::service::SystemdService;

const REQUIRED_FLAGS: &str =
    "--data-dir=DIR [--wal-dir=DIR] --name=NAME --initial-cluster=NAME=URL,…";

const ABOUT: &str = "\
Restores this member from SOURCE: a snapshot file (- for standard input), a backup directory,
s3://BUCKET/PREFIX, or a data directory. The cluster gets a new ID and a raised revision.

Stop all members, run this command on one, run the command it prints on the others, then start
all members. The old data is kept in the data directory.

After the loss of a quorum, restore the survivor from its own data directory, with an
--initial-cluster that lists only that member.

Settings are read from the systemd unit. Without one, pass the `coracle serve` flags: at least
--data-dir, --name, --initial-cluster and any --wal-dir, or --config-file.

If an empty member is waiting with --start-from-snapshot or --start-from-backup, as in a pod,
the command hands the state to that member, which replicates it to the others.";

pub fn outline() -> Outline {
    let mut of_member = config::outline().flags;
    of_member.retain(|it| ["data-dir", "wal-dir", "name", "initial-cluster"].contains(&it.name));
    Outline {
        name: "restore",
        usage: "SOURCE",
        short: "Restores this member from a backup, a snapshot or a data directory",
        long: ABOUT,
        flags: RESTORE_FLAGS.iter().map(describe_flag).chain(of_member).collect(),
        ..Outline::default()
    }
}

/// Runs `coracle restore`, printing its progress. Returns the help text if `arguments` request it.
pub fn run(arguments: &[String]) -> Result<String> {
    let (own, overrides) = split_arguments(arguments)?;
    let parsed = match ParsedArgs::parse(&[&RESTORE_FLAGS], &own) {
        Ok(parsed) => parsed,
        Err(FlagError::Bad(message)) => bail!("{message}; see `coracle restore --help`"),
        Err(FlagError::Help) => {
            let flags = utl::describe_flags(&RESTORE_FLAGS);
            return Ok(format!("Usage: coracle restore SOURCE [flags]\n\n{ABOUT}\n\n{flags}"));
        }
    };
    let line = Vec::from_iter(arguments.iter().map(|it| utl::shell_quote(it))).join(" ");
    let unit = parsed.text("unit");
    let mut service = SystemdService::find(unit);
    let is_missing = service.is_none() && parsed.is_set("unit") && !unit.is_empty();
    ensure!(!is_missing, "systemd has no startable unit {unit}");
    let Some(config) = find_member(&mut service, &overrides, &line)? else {
        ensure!(
            parsed.is_enabled("dry-run"),
            "no systemd unit {unit} has the member's settings, and no empty member is waiting in \
             /var/lib/coracle; pass --data-dir, --name and --initial-cluster, or --unit"
        );
        return utl::check_source(&parsed).map(|()| String::new());
    };
    service.iter().for_each(SystemdService::export_s3_settings);
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    if let Some(receiver) = WaitingMember::waiting_in(&dir) {
        return utl::hand_over(&parsed, &dir, &receiver).map(|()| String::new());
    }
    if let Some(service) = service.as_ref().filter(|_| !parsed.is_enabled("dry-run")) {
        service.check_stopped()?;
    }
    utl::restore_member(&parsed, &member_settings(config, service.as_ref(), &overrides)?)?;
    Ok(String::new())
}

/// The configuration that the systemd unit `unit` will next start with. This process takes over the
/// unit's working directory and S3 settings, so it must have no other threads yet.
pub fn adopt_unit(unit: &str) -> Result<Config> {
    let service = SystemdService::find(unit);
    let service = service.with_context(|| format!("systemd has no startable unit {unit}"))?;
    let config = service.config(&SettingMap::new());
    let config = config.with_context(|| format!("cannot use {}", service.unit))?;
    if let Some(Address::Directory(dir)) = &config.backup_to {
        service.check_is_kept("backup-to", dir)?;
    }
    service.enter_working_directory()?;
    service.export_s3_settings();
    Ok(config)
}

/// Values of `serve` flags or of environment variables, by name.
type SettingMap = BTreeMap<String, String>;

/// The configuration from `arguments` and `environment`, with `overrides` applied.
fn configure(
    overrides: &SettingMap,
    mut arguments: Vec<String>,
    mut environment: SettingMap,
) -> Result<Config> {
    // These two flags are applied later, by `member_settings`, because they must also override a
    // configuration file.
    let is_late = |name: &str| matches!(name, "initial-cluster" | "initial-cluster-token");
    for (name, value) in overrides.iter().filter(|(name, _)| !is_late(name)) {
        arguments.push(format!("--{name}={value}"));
        environment.remove(&format!("ETCD_{}", name.replace('-', "_").to_uppercase()));
    }
    let config::ParsedCommand::Serve(mut config) =
        config::parse_unenforced(&arguments, &Vec::from_iter(environment))?
    else {
        bail!("these arguments do not start a member");
    };
    let is_data_dir = |path: &String| {
        Path::new(path) == config.data_dir
            || ContainerImage::find()
                .is_some_and(|it| it.former_path(path.as_ref()) == config.data_dir)
    };
    ensure!(
        overrides.get("name").is_none_or(|name| *name == config.node.name)
            && overrides.get("data-dir").is_none_or(is_data_dir),
        "the configuration file sets a different --name or --data-dir"
    );
    config.data_dir = path::absolute(&config.data_dir)?;
    config.wal_dir = config.wal_dir.as_deref().map(path::absolute).transpose()?;
    config.backup_to = config.backup_to.as_ref().map(|address| address.canonical());
    Ok(*config)
}

/// Separates this command's own arguments from the flags of `serve`.
fn split_arguments(arguments: &[String]) -> Result<(Vec<Vec<u8>>, SettingMap)> {
    let (mut own, mut overrides, mut words) = (Vec::new(), SettingMap::new(), arguments.iter());
    while let Some(word) = words.next() {
        let flag = word.strip_prefix("--").unwrap_or_default();
        let (name, value) = flag.split_once('=').map_or((flag, None), |it| (it.0, Some(it.1)));
        let Some(takes_value) = config::takes_value(name) else {
            own.push(word.clone().into_bytes());
            continue;
        };
        let value = value.or((!takes_value).then_some("true"));
        let value = value.or_else(|| words.next().map(String::as_str)).unwrap_or_default();
        // In a script, an empty value usually comes from an unset variable.
        let is_required =
            ["data-dir", "config-file", "name", "initial-cluster", "backup-to"].contains(&name);
        ensure!(!(is_required && value.is_empty()), "--{name} is empty; specify a value");
        overrides.insert(name.to_owned(), value.to_owned());
    }
    // Make the path absolute, because the systemd service has a different working directory.
    if let Some(file) = overrides.get_mut("config-file") {
        *file = path::absolute(&file)?.display().to_string();
    }
    Ok((own, overrides))
}

/// Finds the configuration of the member to restore. Sets `service` to `None` if that unit is known
/// to use a different data directory.
fn find_member(
    service: &mut Option<SystemdService>,
    overrides: &SettingMap,
    line: &str,
) -> Result<Option<Config>> {
    let names_directory = overrides.get("data-dir").or(overrides.get("config-file")).is_some();
    if !(names_directory || is_env_var_set("ETCD_DATA_DIR") || is_env_var_set("ETCD_CONFIG_FILE")) {
        let Some(service) = service else { return waiting_member_config() };
        let (unit, command) = (&service.unit, format!("coracle restore {line} {REQUIRED_FLAGS}"));
        let explain = |it| anyhow!("cannot use {unit}: {it:#}. Fill in and run:\n  {command}");
        return service.config(overrides).map(Some).map_err(explain);
    }
    let text = |word: std::ffi::OsString| word.into_string().ok();
    let shell = env::vars_os().filter_map(|(name, value)| text(name).zip(text(value)));
    let config = configure(overrides, Vec::new(), shell.collect())?;
    let Some(found) = service else { return Ok(Some(config)) };
    let unit = &found.unit;
    match found.config(&SettingMap::new()).map(|unit_data_dir| unit_data_dir.data_dir) {
        Ok(unit_data_dir) if is_same_directory(&unit_data_dir, &config.data_dir) => {
            let mut others = overrides.clone();
            others.remove("data-dir");
            return found.config(&others).map(Some);
        }
        Ok(unit_data_dir) => {
            eprintln!(
                "Warning: {unit} will not use this restore; its data directory is {}",
                unit_data_dir.display()
            );
            *service = None;
        }
        Err(error) => {
            eprintln!("Warning: cannot use {unit}: {error:#}; pass any --wal-dir and --backup-to");
            found.provides_settings = false;
        }
    }
    Ok(Some(config))
}

fn is_env_var_set(variable: &str) -> bool {
    env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// The configuration of an empty member that is waiting in a container's default data directory, if
/// any.
fn waiting_member_config() -> Result<Option<Config>> {
    let flag =
        WaitingMember::waiting_in_container()?.map(|it| format!("--data-dir={}", it.display()));
    flag.map(|flag| configure(&SettingMap::new(), vec![flag], SettingMap::new())).transpose()
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    one == other || one.canonicalize().is_ok_and(|it| Some(it) == other.canonicalize().ok())
}

fn member_settings(
    config: Config,
    service: Option<&SystemdService>,
    overrides: &SettingMap,
) -> Result<MemberSettings> {
    let is_from_unit = service.is_some_and(|service| service.provides_settings);
    let origin = service.filter(|_| is_from_unit).map_or("the command line", |it| &it.unit);
    ensure!(
        !config.node.force_new_cluster,
        "with --force-new-cluster, each restored member would form a cluster of its own; remove it \
         from the settings of {origin}"
    );
    // A command line has only some of the member's settings.
    if is_from_unit || overrides.contains_key("config-file") {
        for problem in &config.missing_protections {
            eprintln!("Warning: the member will not start until you correct this: {problem}");
        }
    }
    let for_peers = config.clone();
    let initial_cluster = match (overrides.get("initial-cluster"), config.initial_cluster_error) {
        (Some(text), _) => Some(parse_initial_cluster(text).map_err(|it| anyhow!("{it}"))),
        (None, Some(fault)) => Some(Err(anyhow!(fault))),
        (None, None) => config.has_initial_cluster.then_some(Ok(config.node.initial_cluster)),
    };
    let token =
        overrides.get("initial-cluster-token").unwrap_or(&config.node.initial_cluster_token);
    Ok(MemberSettings {
        dir: DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
        is_from_unit,
        is_wal_dir_known: is_from_unit || config.wal_dir.is_some(),
        initial_cluster: initial_cluster.transpose().context("invalid --initial-cluster")?,
        token: token.to_owned(),
        name: config.node.name,
        peer_urls: config.node.advertise_peer_urls,
        has_join: config.join.as_ref().is_some_and(|it| !it.connection.endpoints.is_empty()),
        backup_to: config.backup_to,
        backup_identity: config.join.map(|join| join.backup_identity).unwrap_or_default(),
        owner: service.map_or(Ok(None), |it| it.owner(&config.data_dir))?,
        origin: origin.to_owned(),
        check_peers: Box::new(move |survivor, others| peers::check(&for_peers, survivor, others)),
    })
}
