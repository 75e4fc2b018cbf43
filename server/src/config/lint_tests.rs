//! Tests that common mistakes with Coracle-specific flags give the intended value, a warning or
//! an error.

use std::time::Duration;

use super::row::{Flag, FlagKind};
use super::table::FLAGS;
use super::tests::{config, error, non_default_value, prerequisites, try_parse, warning_texts};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum SettingSource {
    Argument,
    Variable,
    File,
}

const SOURCES: [SettingSource; 3] =
    [SettingSource::Argument, SettingSource::Variable, SettingSource::File];

fn coracle_only_flags() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| flag.is_coracle_only)
}

/// The Coracle-specific flags except `--backup-encrypt-to`, which takes several values and has its
/// own test.
fn single_value_flags() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| lints::takes_one_value(flag))
}

/// The configuration in which `source` sets `flag` to `value`, in addition to the flags `others`.
fn parse_with(
    source: SettingSource,
    flag: &Flag,
    value: &str,
    others: &[&str],
) -> Result<Config, String> {
    let argument = format!("--{}={value}", flag.name);
    let arguments = [others, &[&argument]].concat();
    let parsed = match source {
        SettingSource::Argument => try_parse(&arguments, &[]),
        SettingSource::Variable => try_parse(others, &[(&flags::env_variable(flag.name), value)]),
        SettingSource::File => {
            let pairs = arguments.iter().map(|it| it[2..].split_once('=').unwrap());
            let text = String::from_iter(pairs.map(|(name, value)| format!("{name}: {value:?}\n")));
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            try_parse(&["--config-file", file.path().to_str().unwrap()], &[])
        }
    };
    match parsed {
        Ok(ParsedCommand::Serve(config)) => Ok(*config),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

fn enforce(config: Config) -> Result<Config, String> {
    let missing = config.missing_protections.join("\n");
    if missing.is_empty() { Ok(config) } else { Err(missing) }
}

/// The error, or all warnings.
fn diagnostics(result: Result<Config, String>) -> String {
    result.map_or_else(|error| error, |config| warning_texts(&config).join("\n"))
}

fn settings_debug_string(config: Config) -> String {
    format!("{:?}", config.without_warnings())
}

#[test]
fn cfg_01_an_empty_setting_is_reported() {
    for (flag, source) in single_value_flags().flat_map(|flag| SOURCES.map(|source| (flag, source)))
    {
        let result = parse_with(source, flag, " ", &[]).and_then(enforce);
        let is_rejected = result.is_err();
        let text = diagnostics(result).to_lowercase().replace('_', "-");
        let has_cause = |line: &str| line.contains("is empty") || line.contains("it must be");
        let is_named = text.lines().any(|line| line.contains(flag.name) && has_cause(line));
        // Except for `--join-password`: a password may consist of spaces.
        assert!(is_named || flag.name == "join-password", "{} {source:?}: {text}", flag.name);
        let is_protection = lints::rejects_empty(flag.name);
        assert!(is_rejected || !is_protection, "{} {source:?}: {text}", flag.name);
        // Templates often leave variables and file keys empty, so the others must not be rejected.
        let may_be_rejected =
            is_protection || source == SettingSource::Argument || flag.name.starts_with("join");
        assert!(!is_rejected || may_be_rejected, "{} {source:?}: {text}", flag.name);
    }
    let text = diagnostics(parse_with(
        SettingSource::Variable,
        flags::find("backup-retention").unwrap(),
        "",
        &[],
    ));
    assert!(text.contains("ETCD_BACKUP_RETENTION is empty, so its default 168h applies"), "{text}");
}

#[test]
fn cfg_01_spaces_around_a_value_are_trimmed_or_reported() {
    for (flag, source) in coracle_only_flags().flat_map(|flag| SOURCES.map(|source| (flag, source)))
    {
        let value = non_default_value(flag);
        let others = prerequisites(flag.name);
        let plain = parse_with(source, flag, value, others).unwrap();
        let spaced = parse_with(source, flag, &format!(" {value} \r"), others).unwrap();
        if flag.name == "join-password" {
            assert!(diagnostics(Ok(spaced)).contains("--join-password has spaces"));
        } else {
            assert_eq!(
                settings_debug_string(spaced),
                settings_debug_string(plain),
                "{} {source:?}",
                flag.name
            );
        }
    }
}

#[test]
fn cfg_01_a_repeated_flag_uses_the_last_value_and_warns() {
    for flag in single_value_flags() {
        let value = non_default_value(flag);
        let twice = |source, first: &str| {
            let first = format!("--{}={first}", flag.name);
            parse_with(source, flag, value, &[prerequisites(flag.name), &[&first]].concat())
                .unwrap()
        };
        let same = twice(SettingSource::Argument, value);
        assert!(!diagnostics(Ok(same.clone())).contains("more than once"), "{}", flag.name);
        for source in [SettingSource::Argument, SettingSource::File] {
            let both = twice(source, flag.default);
            let is_named = |it: &&str| it.contains(flag.name) && it.contains("last value counts");
            assert!(warning_texts(&both).iter().any(is_named), "{} {source:?}", flag.name);
            assert_eq!(
                settings_debug_string(both),
                settings_debug_string(same.clone()),
                "{} {source:?}",
                flag.name
            );
        }
    }
}

#[test]
fn cfg_01_a_setting_without_its_prerequisite_is_reported() {
    for (flag, source) in coracle_only_flags().flat_map(|flag| SOURCES.map(|source| (flag, source)))
    {
        let alone = parse_with(source, flag, non_default_value(flag), &[]);
        let is_rejected = alone.is_err();
        let text = diagnostics(alone);
        let is_named = is_rejected && text.contains(&format!("--{} needs", flag.name))
            || text.contains(&format!("--{} has no effect", flag.name));
        assert_eq!(is_named, !prerequisites(flag.name).is_empty(), "{}: {text}", flag.name);
    }
}

#[test]
fn cfg_01_a_setting_overridden_by_the_config_file_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let from_file = format!("--config-file={}", file.path().display());
    for flag in single_value_flags() {
        let variable = flags::env_variable(flag.name);
        let argument = format!("--{}={}", flag.name, non_default_value(flag));
        if let Some(loss) = protections::find(flag.name).map(|it| it.loss) {
            let (_, text) = error(&[&from_file, &argument], &[]);
            assert!(
                text.contains(&format!("--{} has no", flag.name)) && text.contains(loss),
                "{text}"
            );
            let (_, text) = error(&[&from_file], &[(&variable, non_default_value(flag))]);
            assert!(text.contains(&variable) && text.contains(loss), "{text}");
            // Another value in the file keeps the protection.
            let other = match flag.kind {
                FlagKind::Text => format!("./{}", non_default_value(flag)),
                _ if flag.name == "standby-of" => "https://127.0.0.1:8".to_owned(),
                FlagKind::Bool => "t".to_owned(),
                _ => format!("1{}", non_default_value(flag)),
            };
            std::fs::write(&file, format!("{}: '{other}'", flag.name)).unwrap();
        }
        let read = config(&[&from_file, &argument], &[(&variable, non_default_value(flag))]);
        assert!(!read.missing_protections.concat().contains("--config-file"), "{}", flag.name);
        for source in [format!("--{}", flag.name), variable] {
            let warning = format!("{source} has no effect: --config-file");
            assert!(warning_texts(&read).iter().any(|it| it.starts_with(&warning)), "{source}");
        }
        std::fs::write(&file, "").unwrap();
    }
}

#[test]
fn cfg_01_all_backup_keys_are_used_and_an_empty_key_list_is_detected() {
    const OTHER_KEY: &str = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87";
    let flag = flags::find(backup::ENCRYPT_TO_FLAG).unwrap();
    let key = non_default_value(flag);
    for (source, value) in SOURCES.iter().flat_map(|source| [(*source, ""), (*source, ",")]) {
        let text = parse_with(source, flag, value, &[]).and_then(enforce).unwrap_err();
        assert!(text.contains("is empty") || text.contains("names no key"), "{text}");
    }
    let first = format!("--{}={OTHER_KEY}", flag.name);
    for source in [SettingSource::Argument, SettingSource::File] {
        let read = parse_with(source, flag, key, &[&first]).unwrap().backup_encoding;
        assert_eq!(read.public_keys, [key, OTHER_KEY]);
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let from_file = format!("--config-file={}", file.path().display());
    let read = config(&[&from_file, &first], &[("ETCD_BACKUP_ENCRYPT_TO", key)]).backup_encoding;
    assert_eq!(read.public_keys, [key, OTHER_KEY]);
    let swallowed = config(&["--data-dir", &first], &[]).backup_encoding;
    assert_eq!(swallowed.public_keys, [OTHER_KEY]);
}

#[test]
fn cfg_01_a_rejection_lists_the_allowed_values() {
    let typed =
        coracle_only_flags().filter(|flag| !matches!(flag.kind, FlagKind::Text | FlagKind::List));
    for (flag, source) in typed.flat_map(|flag| SOURCES.map(|source| (flag, source))) {
        let text = parse_with(source, flag, "maybe", &[]).unwrap_err();
        let is_named = text.to_lowercase().replace('_', "-").contains(flag.name);
        assert!(is_named && text.contains(": it must be "), "{source:?}: {text}");
    }
    let (_, text) = error(&["--self-healing", "false"], &[]);
    assert!(text.ends_with("write --self-healing=false"), "{text}");
}

#[test]
fn only_coracle_flags_accept_extended_value_syntax() {
    let read = config(
        &["--backup-to=b", "--backup-log-bytes=1.5Gi", "--scrub-interval=7d", "--lease-reads=Yes"],
        &[("ETCD_MAX_BUFFERED_READ_BYTES", "500 MB"), ("ETCD_ACTIVITY_HISTORY", "off")],
    );
    assert_eq!(read.node.backup_log_bytes, 3 << 29);
    assert_eq!(read.node.limits.buffered_read_bytes, Some(500_000_000));
    assert_eq!(read.node.scrub_interval, Duration::from_hours(7 * 24));
    assert!(read.node.lease_reads && !read.activity_history);
    assert_eq!(config(&["--container=on"], &[]).data_dir.to_str(), Some("/var/lib/coracle"));
    for etcd_flag in ["--pre-vote=yes", "--max-request-bytes=1Mi", "--corrupt-check-time=1d"] {
        assert!(error(&[etcd_flag], &[]).1.ends_with(": parse error"), "{etcd_flag}");
    }
}

#[test]
fn a_setting_that_cannot_be_intended_is_rejected() {
    for (arguments, reason) in [
        (&["--backup-to", "--backup-compress"][..], "--backup-to has no value"),
        (&["--backup-to=b", "--backup-retention=-1h"], "--backup-retention is negative"),
        (&["--compare-interval=3600ns"], "--compare-interval is only 3.6"),
    ] {
        let (_, text) = error(arguments, &[]);
        assert!(text.contains(reason), "{arguments:?}: {text}");
    }
}

#[test]
fn a_suspicious_setting_is_accepted_with_a_warning() {
    const JOIN: &str = "--join=http://127.0.0.1:7";
    for (arguments, warning) in [
        (&["--self-healing=no", "--scrub-interval=1h"][..], "--scrub-interval has no effect with"),
        (&["--enable-grpc-gateway=false", "--gateway-error-key"], "--gateway-error-key has no"),
        (&[JOIN, "--backup-to=b", "--start-from-backup"], "--start-from-backup has no effect"),
        (
            &[JOIN, "--join-user=root:secret", "--join-password=secret"],
            "--join-user contains a colon",
        ),
        (&[JOIN, "--join-user=root: secret"], "--join-user has spaces"),
        (&[JOIN, "--join-user=root", "--join-password='secret'"], "--join-password has quotes"),
        (&["--backup-to=${FOLDER}/etcd"], "--backup-to contains an unexpanded variable"),
        (&["--backup-to=/mnt/a # nightly"], "--backup-to has a comment"),
        (&["--backup-to=/mnt/a,/mnt/b"], "--backup-to takes one destination"),
        (&["--backup-to=b", "--backup-log-bytes=0"], "--backup-log-bytes is 0"),
    ] {
        let text = warning_texts(&config(arguments, &[])).join("\n");
        assert!(text.contains(warning) && !text.contains("secret"), "{arguments:?}: {text}");
    }
    let meant = ["--name=a", "--data-dir=d", "--backup-compress=false", "--former-peers-wait=0"];
    assert_eq!(config(&meant, &[]).warnings, []);
}

#[test]
fn a_password_file_is_decoded_and_keeps_spaces_and_quotes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let argument = format!("--root-password-file={}", file.path().display());
    let utf16 = Vec::from_iter("\u{feff}sécret\r\n".encode_utf16().flat_map(u16::to_le_bytes));
    for (content, password, is_warned_of) in [
        ("\u{feff}sécret\r\n\r\n".as_bytes(), "sécret", false),
        (&utf16, "sécret", false),
        (b"two words\n", "two words", false),
        (b"secret \r\n", "secret ", true),
        (b"\"secret\"\n", "\"secret\"", true),
    ] {
        std::fs::write(&file, content).unwrap();
        let read = config(&[&argument], &[]);
        assert_eq!(read.root_password.as_ref().unwrap().at_start, password);
        let text = warning_texts(&read).join("\n");
        assert_eq!(text.contains("--root-password-file has"), is_warned_of, "{password}: {text}");
    }
    std::fs::write(&file, b"s\xe9cret").unwrap();
    assert!(error(&[&argument], &[]).1.ends_with("must be saved in UTF-8 or UTF-16"));
}
