//! Tests that a protection that was asked for is in force, or the configuration is rejected.

use self::Outcome::{Rejected, Unset};
use super::protection_table::{PROTECTIONS, SYNONYMS};
use super::row::{FlagKind, HelpSection};
use super::table::FLAGS;
use super::tests::{error, try_parse};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    /// An error names the setting.
    Rejected,
    /// The result is the same as without the setting.
    Unset,
}

struct Row {
    /// `flag=value`, where the value asks for more than the default.
    setting: &'static str,
    /// The other settings that it needs.
    context: &'static [&'static str],
    if_blank: Outcome,
    /// The outcome if it is misspelt or overridden.
    if_lost: Outcome,
}

const fn row(
    setting: &'static str,
    context: &'static [&'static str],
    if_blank: Outcome,
    if_lost: Outcome,
) -> Row {
    Row { setting, context, if_blank, if_lost }
}

const TLS: &str = "listen-client-urls=https://0.0.0.0:7 advertise-client-urls=https://a:7";
const PEER_TLS: &str = "listen-peer-urls=https://0.0.0.0:8";
const CA: &str = "trusted-ca-file=ca";
const PEER_CA: &str = "peer-trusted-ca-file=ca";
const BACKUP: &str = "backup-to=backups";
const KEY: &str =
    "backup-encrypt-to=age1lcrlzujha7nylrzegsyhm7vxh7u4u5gvvypqszagwav7ftjukunq3dt2h2";
const PASSWORD: &str = "root-password-file=../tests/data/root-password.txt";
const STANDBY: &str = "standby-of=https://a:7";
const DISCOVERY: &str = "discovery-token=t discovery-endpoints=https://a:7";

const ROWS: &[Row] = &[
    row(PASSWORD, &[], Rejected, Rejected),
    row("audit-log=stdout", &[], Rejected, Rejected),
    row("limits-file=limits", &[], Rejected, Rejected),
    row(STANDBY, &[], Rejected, Rejected),
    row(BACKUP, &[], Rejected, Rejected),
    row(KEY, &[BACKUP], Rejected, Rejected),
    row("backup-compress=true", &[BACKUP], Rejected, Rejected),
    row("backup-identity=key", &[BACKUP, KEY], Rejected, Rejected),
    row("backup-max-lag=1s", &[BACKUP], Rejected, Rejected),
    row("backup-snapshot-interval=1h", &[BACKUP], Rejected, Rejected),
    row("backup-retention=90d", &[BACKUP], Rejected, Rejected),
    row("backup-log-bytes=1GB", &[BACKUP], Rejected, Rejected),
    // Without these two, an empty member waits or starts empty, but loses nothing.
    row("start-from-backup=true", &[BACKUP], Unset, Unset),
    row("start-from-snapshot=true", &[], Unset, Unset),
    row("cert-file=c", &[TLS], Unset, Rejected),
    row("key-file=k", &[TLS], Unset, Rejected),
    row("auto-tls=true", &[TLS], Unset, Rejected),
    row("client-cert-auth=true", &[TLS, CA], Unset, Rejected),
    row(CA, &[TLS, "client-cert-auth=true"], Rejected, Rejected),
    row("client-crl-file=crl", &[TLS, CA], Unset, Rejected),
    row("client-cert-allowed-cn=a", &[TLS, CA], Unset, Rejected),
    row("client-cert-allowed-hostname=a", &[TLS, CA], Unset, Rejected),
    row("peer-cert-file=c", &[PEER_TLS], Unset, Rejected),
    row("peer-key-file=k", &[PEER_TLS], Unset, Rejected),
    row("peer-auto-tls=true", &[PEER_TLS], Unset, Rejected),
    row("peer-client-cert-auth=true", &[PEER_TLS, PEER_CA], Unset, Rejected),
    row(PEER_CA, &[PEER_TLS, "peer-client-cert-auth=true"], Rejected, Rejected),
    row("peer-crl-file=crl", &[PEER_TLS, PEER_CA], Unset, Rejected),
    row("peer-cert-allowed-cn=a", &[PEER_TLS, PEER_CA], Unset, Rejected),
    row("peer-cert-allowed-hostname=a", &[PEER_TLS, PEER_CA], Unset, Rejected),
    row("cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", &[TLS], Unset, Rejected),
    row("tls-min-version=TLS1.3", &[TLS], Unset, Rejected),
    row("cors=https://a.example", &[], Unset, Rejected),
    row("host-whitelist=a.example", &[], Unset, Rejected),
    row("bcrypt-cost=12", &[], Unset, Rejected),
    row("auth-token-ttl=60", &[], Unset, Rejected),
    row("join-cacert=ca", &["join=https://a:7"], Unset, Rejected),
    row("standby-trusted-ca-file=ca", &[STANDBY], Unset, Rejected),
    row("discovery-cacert=ca", &[DISCOVERY], Unset, Rejected),
    row("discovery-insecure-transport=false", &[DISCOVERY], Unset, Rejected),
    // The loss of these admits no additional caller.
    row("client-cert-file=c", &[], Unset, Unset),
    row("client-key-file=k", &[], Unset, Unset),
    row("peer-client-cert-file=c", &[PEER_TLS], Unset, Unset),
    row("peer-client-key-file=k", &[PEER_TLS], Unset, Unset),
    row("peer-skip-client-san-verification=true", &[], Unset, Unset),
    row("self-signed-cert-validity=5", &[], Unset, Unset),
    row("tls-max-version=TLS1.2", &[TLS], Unset, Unset),
    row("auth-token=jwt,sign-method=HS256", &[], Unset, Unset),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Source {
    Flag,
    Variable,
    File,
}

/// A member's arguments, environment and configuration file.
#[derive(Clone, Debug, Default)]
struct Settings {
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    file: Option<String>,
}

impl Settings {
    /// The space-separated `name=value` pairs of `text`, as set by `source`.
    fn new(source: Source, text: &str) -> Settings {
        let file = (source == Source::File).then(String::new);
        Settings { file, ..Settings::default() }.and(source, text)
    }

    fn and(mut self, source: Source, text: &str) -> Settings {
        for (name, value) in text.split_whitespace().map(|it| it.split_once('=').unwrap()) {
            match source {
                Source::Flag => self.arguments.push(format!("--{name}={value}")),
                Source::Variable => {
                    self.environment.push((flags::env_variable(name), value.to_owned()));
                }
                Source::File => {
                    *self.file.get_or_insert_default() += &format!("{name}: {value:?}\n");
                }
            }
        }
        self
    }

    fn in_file(text: &str) -> Settings {
        Settings { file: Some(text.to_owned()), ..Settings::default() }
    }

    fn check(&self) -> Result<(), String> {
        let (file, mut arguments) =
            (tempfile::NamedTempFile::new().unwrap(), self.arguments.clone());
        if let Some(text) = &self.file {
            std::fs::write(&file, text).unwrap();
            arguments.push(format!("--config-file={}", file.path().display()));
        }
        parse(&arguments, &self.environment).map(drop).map_err(|error| error.to_string())
    }

    #[track_caller]
    fn expect(&self, outcome: Outcome, name: &str) {
        match (self.check(), outcome) {
            (Ok(()), Unset) => {}
            (Err(text), Rejected) if text.to_lowercase().replace('_', "-").contains(name) => {}
            (result, _) => panic!("{name} should be {outcome:?}: {result:?} with {self:?}"),
        }
    }

    #[track_caller]
    fn expect_error(&self, expected: &str) {
        let result = self.check();
        assert!(result.as_ref().is_err_and(|it| it.contains(expected)), "{result:?} with {self:?}");
    }
}

fn name_of(row: &Row) -> &'static str {
    row.setting.split('=').next().unwrap()
}

#[test]
fn every_security_and_backup_setting_has_a_row() {
    let sections = [HelpSection::Security, HelpSection::Auth, HelpSection::Backup];
    let listed = FLAGS.iter().filter(|flag| sections.contains(&flag.section)).map(|it| it.name);
    let substitutes = PROTECTIONS.iter().filter_map(|it| it.substitute);
    let others = PROTECTIONS.iter().map(|it| it.flag).chain(SYNONYMS.iter().map(|it| it.flag));
    for name in listed.chain(others).chain(substitutes) {
        assert!(ROWS.iter().any(|row| name_of(row) == name), "add a row for --{name}");
    }
}

#[test]
fn a_blank_misspelt_or_overridden_setting_never_drops_a_protection() {
    let sources = [Source::Flag, Source::Variable, Source::File];
    for (row, source) in ROWS.iter().flat_map(|row| sources.map(|source| (row, source))) {
        let (name, value) = row.setting.split_once('=').unwrap();
        let flag = flags::find(name).unwrap();
        let context = Settings::new(source, &row.context.join(" "));
        let complete = context.clone().and(source, row.setting);
        complete.expect(Unset, name);

        // As in etcd, these flags have no empty value on the command line.
        let is_typed =
            !matches!(flag.kind, FlagKind::Text | FlagKind::List) || name == "auth-token";
        let if_blank = if is_typed && source == Source::Flag { Rejected } else { row.if_blank };
        for blank in ["", "''"] {
            context.clone().and(source, &format!("{name}={blank}")).expect(if_blank, name);
        }

        let (start, end) = name.split_at(2);
        let swapped = start.chars().rev().chain(end.chars()).collect();
        for typo in [swapped, format!("{name}s"), format!("{}_", name.replace('-', "_"))] {
            let (misspelt, typo) = (format!("{typo}={value}"), typo.replace('_', "-"));
            let (alone, redundant) =
                if source == Source::Flag { (Rejected, Rejected) } else { (row.if_lost, Unset) };
            Settings::new(source, &misspelt).expect(alone, &typo);
            complete.clone().and(source, &misspelt).expect(redundant, &typo);
        }

        let alone = Settings::new(source, row.setting);
        if source != Source::Variable {
            let default = format!("{name}={}", flag.default);
            alone.clone().and(source, &default).expect(row.if_lost, name);
        }
        if source != Source::File {
            alone.clone().and(Source::File, "name=a").expect(row.if_lost, name);
            let all = format!("{} {}", row.context.join(" "), row.setting);
            alone.and(Source::File, &all).expect(Unset, name);
        }
    }
}

#[test]
fn a_tls_setting_without_an_https_url_is_rejected() {
    const DIALS_TLS: &str = "name=a initial-cluster=a=http://localhost:2380,b=https://b:8";
    const METRICS_TLS: &str = "listen-metrics-urls=https://0.0.0.0:9";
    let needs_tls = |row: &&Row| row.context.iter().any(|it| [TLS, PEER_TLS].contains(it));
    for source in [Source::Flag, Source::Variable, Source::File] {
        for row in ROWS.iter().filter(needs_tls) {
            let alone = Settings::new(source, row.setting);
            alone.expect(Rejected, name_of(row));
            alone.expect_error("no https URL");
        }
        let policy = "tls-min-version=TLS1.3 tls-max-version=TLS1.2 \
                      cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        for urls in [TLS, PEER_TLS, DIALS_TLS, METRICS_TLS] {
            for setting in policy.split(' ') {
                Settings::new(source, urls).and(source, setting).expect(Unset, setting);
            }
        }
        let certificate = Settings::new(source, "peer-client-cert-file=c peer-client-key-file=k");
        certificate.clone().and(source, TLS).expect(Rejected, "peer-client-cert-file");
        certificate.and(source, DIALS_TLS).expect(Unset, DIALS_TLS);
    }
}

#[test]
fn certificate_settings_that_would_authenticate_no_caller_are_rejected() {
    // The text is for the client flags; the peer flags are derived from it.
    for (urls, settings, expected) in [
        ("https://0.0.0.0:7", "client-cert-auth=true", Some("needs --")),
        ("https://0.0.0.0:7", "client-crl-file=r", Some("needs --")),
        ("https://0.0.0.0:7", "client-cert-allowed-cn=a", Some("needs --")),
        ("https://0.0.0.0:7", "client-cert-allowed-hostname=a", Some("needs --")),
        ("http://127.0.0.1:7", "client-cert-auth=true $CA", Some("no https URL")),
        ("unix://socket", "client-cert-auth=true $CA", Some("no https URL")),
        ("http://0.0.0.0:7", "$CA", Some("no https URL")),
        ("http://0.0.0.0:7", "cert-file=c key-file=k", Some("no https URL")),
        ("http://0.0.0.0:7", "auto-tls=true", Some("no https URL")),
        ("https://0.0.0.0:7,http://0.0.0.0:7", "client-cert-auth=true $CA", Some("would bypass")),
        ("https://[::1]:7,http://[::]:9", "client-cert-auth=true $CA", Some("would bypass")),
        ("unixs://socket,http://192.0.2.1:9", "$CA", Some("would bypass")),
        ("unixs://s,http://[::]:9", "client-cert-auth=0 client-crl-file=r $CA", Some("bypass")),
        ("https://0.0.0.0:7,http://0.0.0.0:9", "client-cert-auth=false $CA", None),
        ("https://0.0.0.0:7,http://0.0.0.0:9", "cert-file=c key-file=k", None),
        ("https://0.0.0.0:7,http://127.0.0.2:9,http://[::1]:9", "client-cert-auth=true $CA", None),
        ("https://0.0.0.0:7,http://localhost:9,unix://socket", "client-cert-auth=true $CA", None),
    ] {
        let settings = settings.replace("$CA", CA);
        let for_peers = settings.split(' ').map(|it| match it.strip_prefix("client-") {
            Some(rest) if !rest.starts_with("cert-auth") => format!(" peer-{rest}"),
            _ => format!(" peer-{it}"),
        });
        for text in [
            format!("listen-client-urls={urls} advertise-client-urls=http://a:7 {settings}"),
            format!("listen-peer-urls={urls}{}", String::from_iter(for_peers)),
        ] {
            let settings = Settings::new(Source::Flag, &text);
            match expected {
                Some(expected) => settings.expect_error(expected),
                None => settings.expect(Unset, &text),
            }
        }
    }
}

#[test]
fn a_setting_that_another_contradicts_is_rejected() {
    for (parts, expected) in [
        (
            &[TLS, CA, "listen-client-http-urls=http://0.0.0.0:9"][..],
            "--listen-client-http-urls has",
        ),
        (&["container=true cert-file=c key-file=k"], "--listen-client-urls has no https URL"),
        (&[CA, "client-cert-auth=true listen-metrics-urls=https://[::]:9"], "has no https URL"),
        (
            &[CA, "container=true listen-metrics-urls=https://[::]:9"],
            "other hosts would bypass --trusted-ca-file",
        ),
        (&[TLS, CA, "client-cert-allowed-hostname=,"], "has only commas"),
        (&[PEER_TLS, PEER_CA, "peer-auto-tls=true"], "--peer-auto-tls disables"),
        (&["join=http://127.0.0.1:7 join-cacert=ca"], "--join-cacert has no effect"),
        (&["join=https://a:7,http://b:7 join-cacert=ca"], "no effect on http://b:7"),
        (&["discovery-token=t discovery-endpoints=http://a:7 discovery-cacert=ca"], "no effect on"),
        (
            &[DISCOVERY, "discovery-cacert=ca discovery-insecure-skip-tls-verify=1"],
            "no effect with",
        ),
        (&[KEY], "--backup-encrypt-to has no effect without --backup-to"),
        (&["backup-retention=90d"], "--backup-retention has no effect without --backup-to"),
        (&[BACKUP, "backup-identity=key"], "would not encrypt its backup"),
        (&[BACKUP, "backup-encrypt-to=#Ann"], "--backup-encrypt-to names no key"),
        (&["bcrypt-cost=32"], "--bcrypt-cost=32 is too high"),
        (&["auth-token=simple,ttl=1m"], "no effect on simple tokens"),
        (&["auth-token=jwt,sign-method=HS256 auth-token-ttl=60"], "add ttl=60s"),
        (&["auth-token=jwt,sign-method=HS256,ttl=1m,ttl=9h"], "the option \"ttl\" twice"),
        (&["host-whitelist=a.example:2379"], "matches no request"),
        (&["host-whitelist=*.example"], "matches no request"),
        (&["cors=a.example"], "matches no page"),
        (&["cors=https://a.example/app"], "matches no page"),
    ] {
        for source in [Source::Flag, Source::Variable, Source::File] {
            Settings::new(source, &parts.join(" ")).expect_error(expected);
        }
    }
}

#[test]
fn a_protection_in_an_unused_part_of_the_file_is_rejected() {
    const CLIENTS: &str = "client-transport-security";
    const PEERS: &str = "peer-transport-security";
    for (text, expected) in [
        (format!("{CLIENTS}: {{client_cert_auth: yes}}"), "security.client_cert_auth in the"),
        (format!("{CLIENTS}: {{ca-file: ca}}"), "would not verify client certificates"),
        (format!("{CLIENTS}: {{allowed-cns: [a]}}"), "any name in client certificates"),
        (format!("{PEERS}: {{allowed-cns: [a]}}"), "any name in peer certificates"),
        (format!("{PEERS}: {{peer-client-cert-auth: true}}"), "peers without a certificate"),
        (format!("{PEERS}:\n  auto-tls: false\n  audit-log: a"), "would write no audit log"),
        (
            format!("{PEERS}: {{crl-file: r}}\n{PEERS}: {{}}"),
            "crl-file in the configuration file is",
        ),
        (format!("client-cert-auth: true\n{CLIENTS}: {{client-cert-auth: no}}"), "is overridden"),
        ("peer_transport_securty: {client-cert-auth: true}".to_owned(), "peers without a cert"),
        ("client-cert-auth: true\n<<: {client-cert-auth: false}".to_owned(), "is overridden"),
        ("Auto-TLS: true\nauto-tls: false".to_owned(), "is overridden"),
        ("etcd: {backup-to: b}".to_owned(), "etcd.backup-to in the"),
        ("backup: {to: b}".to_owned(), "would make no backup"),
        ("root-password: secret".to_owned(), "would enable no authentication"),
        ("auditLogPath: a".to_owned(), "would write no audit log"),
        ("root-password-file:".to_owned(), "is empty"),
        ("name: a\n---\nlimits-file: l".to_owned(), "follows `---`"),
    ] {
        let settings = Settings::in_file(&text);
        settings.expect_error(expected);
        assert!(!settings.check().unwrap_err().contains("secret"));
    }
}

#[test]
fn a_protection_that_the_command_line_loses_is_rejected() {
    let (_, text) = error(&["--name", "--client-cert-auth"], &[]);
    assert!(text.starts_with("--client-cert-auth is taken as the value"), "{text}");
    for variable in ["CORACLE_AUDIT_LOG", "ECTD_AUDIT_LOG", "etcd_audit_log", "ETCD_AUDIT_LOG_FILE"]
    {
        let (_, text) = error(&[], &[(variable, "stdout")]);
        assert!(text.starts_with(variable) && text.ends_with("to ETCD_AUDIT_LOG"), "{text}");
    }
    let blank = Settings::new(Source::Variable, "backup-to=");
    blank.clone().and(Source::File, "name=a").expect_error("ETCD_BACKUP_TO is empty");
    blank.and(Source::File, BACKUP).expect(Unset, "a file that has the setting");

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "audit-log: stdout").unwrap();
    let path = file.path().to_str().unwrap();
    for (source, name) in [
        (Source::Flag, "config-file"),
        (Source::Variable, "config-file"),
        (Source::Flag, "config"),
        (Source::Variable, "configfile"),
    ] {
        let settings = Settings::new(source, &format!("{name}={path}"));
        settings.and(Source::File, "name=a").expect_error("is not read");
    }
    let parsed = try_parse(&["--config-file="], &[("ETCD_CONFIG_FILE", path)]);
    assert!(matches!(parsed, Ok(ParsedCommand::Serve(config)) if config.audit_log.is_some()));

    std::fs::write(&file, " \t\r\n").unwrap();
    Settings::new(Source::Flag, &format!("root-password-file={path}")).expect_error("not blank");
}

#[test]
fn usual_settings_of_etcd_are_accepted() {
    let group =
        "{cert-file: , key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: no}";
    let sample = format!(
        "data-dir:\ncors:\ndiscovery:\nclient-transport-security: {group}\n\
         peer-transport-security: {group}\nself-signed-cert-validity: 1\n\
         cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, \
         TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]\n\
         tls-min-version: TLS1.2\ntls-max-version: TLS1.3"
    );
    let bitnami = "root-password= root-password=secret conf-file=/etcd.yaml start-from-snapshot=no \
        snapshots-dir=/s disaster-recovery=no auto-tls=false cert-file= key-file= trusted-ca-file= \
        client-cert-auth=false peer-auto-tls=false auth-token=jwt,sign-method=RS256,ttl=10m";
    let patroni = "host=a:7 hosts=a:7 cacert=ca cert=c key=k protocol=https username=u password=p";
    let services =
        ["", "backup-", "audit-", "audit-log-", "client-", "peer-", "limits-"].map(|it| {
            format!(
                "{it}port=tcp://a:7 {it}service-host=a {it}service-port=7 {it}port-7-tcp=tcp://a:7"
            )
        });
    let scripts = "backup-dir=/b backup=true cores=4 cert-dir=/c cert-path=/c version=3.5";
    for text in [bitnami, patroni, scripts, &services.join(" ")] {
        Settings::new(Source::Variable, text).expect(Unset, text);
        Settings::in_file(&sample).and(Source::Variable, text).expect(Unset, text);
    }
    let anchor = "listen-peer-urls: https://0.0.0.0:8\ntls: &tls {cert-file: c, key-file: k}\n\
                  peer-transport-security: *tls";
    Settings::in_file(anchor).expect(Unset, anchor);
    for parts in [
        &[TLS, CA, "client-cert-auth=true listen-metrics-urls=http://0.0.0.0:9"][..],
        &[TLS, CA, "client-cert-auth=true auto-tls=true"],
        &["cert-file=c key-file=k listen-metrics-urls=https://0.0.0.0:9"],
        &[PEER_CA, "name=a initial-cluster=a=http://localhost:2380,b=https://b:8"],
        &["host-whitelist=::1,localhost,* cors=http://[::1]:80,null bcrypt-cost=1"],
        &["backup-compress=false backup-retention=7d"],
    ] {
        Settings::new(Source::Flag, &parts.join(" ")).expect(Unset, parts[0]);
    }
}

#[test]
fn the_takeover_check_lists_every_missing_protection() {
    let check = |flags: &[&str]| {
        let words = [&["etcd"], flags].concat();
        check_etcd_flags(&serde_json::json!({ "cmdline": words }).to_string())
    };
    let text = check(&["--client-cert-auth", "--peer-auto-tls", "--auth-token="]).unwrap_err();
    for expected in ["needs --trusted-ca-file", "--listen-client-urls", "--peer-auto-tls", "simple"]
    {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    let absent = ["--listen-client-urls=https://0.0.0.0:7", "--trusted-ca-file=/no/such/file"];
    assert!(check(&absent).unwrap().concat().contains("coracle check-settings"));
}
