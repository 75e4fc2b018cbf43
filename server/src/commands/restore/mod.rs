//! `coracle restore`: finds the settings of this machine's member, and restores it.
//!
//! The data directory and the members always come from the settings that the member will start
//! with. A default would restore into a directory that no member reads.

mod environment_file;
mod service;

use std::path::{self, Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, anyhow, bail, ensure};
use coracle_ctl::args::{FlagError, Parsed};
use coracle_ctl::{FlagOutline, Outline, describe_flag};
use coracle_net::urls::parse_initial_cluster;
use coracle_tools::utl::{self, DataDir, EtcdVolume, MemberSettings, RESTORE_FLAGS, Receiver};

use self::service::Service;
use crate::config::{self, Config};

/// Where the image and the chart keep a member's data.
const CONTAINER_DATA_DIR: &str = "/var/lib/coracle";

const ABOUT: &str = "\
Restores this member from SOURCE: a snapshot file (- for standard input), a backup directory, or
s3://BUCKET/PREFIX.

Stop all members, run this command on one, run the command it prints on the others, then start
all members. The old data is kept in the data directory.

Settings are read from the systemd unit. Without one, pass the `coracle serve` flags: at least
--data-dir, --name, --initial-cluster and any --wal-dir, or --config-file.

If an empty member is waiting with --start-from-snapshot or --start-from-backup, as in a pod,
the command hands the state to that member, which replicates it to the others.";

pub fn outline() -> Outline {
    let is_needed = |flag: &FlagOutline| {
        ["data-dir", "wal-dir", "name", "initial-cluster"].contains(&flag.name)
    };
    let of_member = config::outline().flags.into_iter().filter(is_needed);
    Outline {
        name: "restore",
        usage: "SOURCE",
        short: "Restores this member from a backup or a snapshot",
        long: ABOUT,
        flags: RESTORE_FLAGS.iter().map(describe_flag).chain(of_member).collect(),
        ..Outline::default()
    }
}

/// Prints as it goes. Returns the help if `arguments` ask for it.
pub fn run(arguments: &[String]) -> Result<String> {
    let (own, given) = split(arguments)?;
    let parsed = match Parsed::parse(&[&RESTORE_FLAGS], &own) {
        Ok(parsed) => parsed,
        Err(FlagError::Bad(message)) => bail!("{message}; see `coracle restore --help`"),
        Err(FlagError::Help) => {
            let flags = utl::describe_flags(&RESTORE_FLAGS);
            return Ok(format!("Usage: coracle restore SOURCE [flags]\n\n{ABOUT}\n\n{flags}"));
        }
    };
    let Some((config, service)) = find_member(&parsed, &given)? else {
        ensure!(
            parsed.is_on("dry-run"),
            "no systemd unit {} has the member's settings, and no empty member is waiting in \
             {CONTAINER_DATA_DIR}; pass --data-dir, --name and --initial-cluster, or --unit",
            parsed.text("unit")
        );
        return utl::check_source(&parsed).map(|()| String::new());
    };
    service.iter().for_each(Service::export_s3_settings);
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    if let Some(receiver) = Receiver::waiting_in(&dir) {
        return utl::hand_over(&parsed, &dir, &receiver).map(|()| String::new());
    }
    if let Some(service) = service.as_ref().filter(|_| !parsed.is_on("dry-run")) {
        service.check_stopped()?;
    }
    utl::restore_member(&parsed, &settings(config, service.as_ref(), &given)?)?;
    Ok(String::new())
}

/// The flags of `serve` on the command line, in their order.
#[derive(Clone, Default)]
struct Given(Vec<MemberFlag>);

#[derive(Clone)]
struct MemberFlag {
    name: String,
    value: String,
}

impl Given {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|flag| flag.name == name).map(|flag| flag.value.as_str())
    }

    /// The configuration after these flags have overridden `arguments` and `environment`.
    fn apply(&self, arguments: &[String], environment: &[(String, String)]) -> Result<Config> {
        // `settings` applies these two, because they must also override a configuration file.
        let is_late = |name: &str| matches!(name, "initial-cluster" | "initial-cluster-token");
        let flags = Vec::from_iter(self.0.iter().filter(|flag| !is_late(&flag.name)));
        let mut arguments = arguments.to_vec();
        arguments.extend(flags.iter().map(|flag| format!("--{}={}", flag.name, flag.value)));
        let variable = |flag: &&MemberFlag| format!("ETCD_{}", flag.name.replace('-', "_"));
        let overridden = Vec::from_iter(flags.iter().map(|it| variable(it).to_uppercase()));
        let mut environment = environment.to_vec();
        environment.retain(|(name, _)| !overridden.contains(name));
        let config::Parsed::Serve(mut config) = config::parse(&arguments, &environment)? else {
            bail!("these arguments do not start a member");
        };
        let volume = EtcdVolume::find();
        let is_data_dir = |path: &str| {
            Path::new(path) == config.data_dir
                || volume.as_ref().is_some_and(|it| it.path().join(path) == config.data_dir)
        };
        let is_ignored = self.get("name").is_some_and(|name| name != config.node.name)
            || self.get("data-dir").is_some_and(|path| !is_data_dir(path));
        ensure!(!is_ignored, "the configuration file sets a different --name or --data-dir");
        config.data_dir = path::absolute(&config.data_dir)?;
        config.wal_dir = config.wal_dir.as_deref().map(path::absolute).transpose()?;
        config.backup_to = config.backup_to.as_ref().map(|address| address.canonical());
        Ok(*config)
    }
}

/// Separates this command's own arguments from the flags of `serve`.
fn split(arguments: &[String]) -> Result<(Vec<Vec<u8>>, Given)> {
    let (mut own, mut given) = (Vec::new(), Given::default());
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        let flag = word.strip_prefix("--").unwrap_or_default();
        let (name, value) = flag.split_once('=').map_or((flag, None), |it| (it.0, Some(it.1)));
        let value = match (config::takes_value(name), value) {
            (None, _) => {
                own.push(word.clone().into_bytes());
                continue;
            }
            (Some(_), Some(value)) => value,
            (Some(false), None) => "true",
            (Some(true), None) => words.next().map_or("", String::as_str),
        };
        // In a script, an empty value is usually a variable that is not set.
        let decides = ["data-dir", "config-file", "name", "initial-cluster"].contains(&name);
        ensure!(!(decides && value.is_empty()), "--{name} is empty; specify a value");
        // The service has another working directory.
        let value = match name {
            "config-file" => path::absolute(value)?.display().to_string(),
            _ => value.to_owned(),
        };
        given.0.push(MemberFlag { name: name.to_owned(), value });
    }
    Ok((own, given))
}

/// The member's configuration, and the service if that runs the member.
fn find_member(parsed: &Parsed, given: &Given) -> Result<Option<(Config, Option<Service>)>> {
    let text = |word: std::ffi::OsString| word.into_string().ok();
    let shell = env::vars_os().filter_map(|(name, value)| Some((text(name)?, text(value)?)));
    let shell = Vec::from_iter(shell);
    let is_set = |name| shell.iter().any(|(it, value)| it == name && !value.is_empty());
    let names_directory = given.get("data-dir").or(given.get("config-file")).is_some()
        || is_set("ETCD_DATA_DIR")
        || is_set("ETCD_CONFIG_FILE");
    let unit = parsed.text("unit");
    let service = Service::find(unit);
    if parsed.is_set("unit") && matches!(service, Ok(None)) {
        bail!("systemd has no startable unit {unit}");
    }
    if names_directory {
        let config = given.apply(&[], &shell)?;
        // The service's other settings are still needed if the flag only repeats its directory.
        let mut others = given.clone();
        others.0.retain(|flag| flag.name != "data-dir");
        if let Ok(Some(service)) = service
            && let Ok(its) = service.config(&Given::default())
        {
            if is_same_directory(&its.data_dir, &config.data_dir) {
                return Ok(Some((service.config(&others)?, Some(service))));
            }
            let (unit, its) = (&service.unit, its.data_dir.display());
            eprintln!("Warning: {unit} will not use this restore; its data directory is {its}");
        }
        return Ok(Some((config, None)));
    }
    if let Some(service) = service? {
        return Ok(Some((service.config(given)?, Some(service))));
    }
    let Some(waiting) = waiting_in_container()? else { return Ok(None) };
    let config = Given::default().apply(&[format!("--data-dir={}", waiting.display())], &[])?;
    Ok(Some((config, None)))
}

/// The default data directory of a container in which an empty member waits.
fn waiting_in_container() -> Result<Option<PathBuf>> {
    let entries = EtcdVolume::find().and_then(|volume| fs::read_dir(volume.path()).ok());
    let mut found = vec![PathBuf::from(CONTAINER_DATA_DIR)];
    found.extend(entries.into_iter().flatten().flatten().map(|entry| entry.path()));
    found.retain(|path| Receiver::waiting_in(&DataDir::new(path, None)).is_some());
    ensure!(found.len() <= 1, "several members are waiting; choose one with --data-dir");
    Ok(found.pop())
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    one == other
        || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|it| it == one))
}

fn settings(config: Config, service: Option<&Service>, given: &Given) -> Result<MemberSettings> {
    let origin = service.map_or("the command line".to_owned(), |service| service.unit.clone());
    ensure!(
        !config.node.force_new_cluster,
        "with --force-new-cluster, each restored member would form a cluster of its own; remove it \
         from the settings of {origin}"
    );
    let initial_cluster = match (given.get("initial-cluster"), config.initial_cluster_fault) {
        (Some(text), _) => Some(parse_initial_cluster(text).map_err(|it| anyhow!("{it}"))),
        (None, Some(fault)) => Some(Err(anyhow!(fault))),
        (None, None) => config.has_initial_cluster.then_some(Ok(config.node.initial_cluster)),
    };
    let token = given.get("initial-cluster-token").unwrap_or(&config.node.initial_cluster_token);
    Ok(MemberSettings {
        dir: DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
        knows_wal_dir: service.is_some() || config.wal_dir.is_some(),
        initial_cluster: initial_cluster.transpose().context("invalid --initial-cluster")?,
        token: token.to_owned(),
        name: config.node.name,
        peer_urls: config.node.advertise_peer_urls,
        has_join: config.join.as_ref().is_some_and(|it| !it.connection.endpoints.is_empty()),
        backup_to: config.backup_to,
        backup_identity: config.join.map(|join| join.backup_identity).unwrap_or_default(),
        owner: service.map(Service::owner).transpose()?,
        origin,
    })
}
