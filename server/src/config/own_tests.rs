//! Makes ordinary slips with each of Coracle's own flags, and expects what was meant or a warning.

use std::time::Duration;

use super::row::{Flag, Kind};
use super::table::FLAGS;
use super::tests::{another_value, companions, config, error, run, texts};
use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Source {
    Argument,
    Variable,
    File,
}

const SOURCES: [Source; 3] = [Source::Argument, Source::Variable, Source::File];

fn own_flags() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| flag.is_own)
}

/// `every_given_key_counts` tests the other one.
fn single_flags() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| own::takes_one_value(flag))
}

/// The configuration in which `source` sets `flag` to `value`, beside the flags `others`.
fn given(source: Source, flag: &Flag, value: &str, others: &[&str]) -> Result<Config, String> {
    let argument = format!("--{}={value}", flag.name);
    let arguments = [others, &[&argument]].concat();
    let parsed = match source {
        Source::Argument => run(&arguments, &[]),
        Source::Variable => run(others, &[(&flags::variable(flag.name), value)]),
        Source::File => {
            let pairs = arguments.iter().map(|it| it[2..].split_once('=').unwrap());
            let text = String::from_iter(pairs.map(|(name, value)| format!("{name}: {value:?}\n")));
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            run(&["--config-file", file.path().to_str().unwrap()], &[])
        }
    };
    match parsed {
        Ok(Parsed::Serve(config)) => Ok(*config),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

/// The error, or all warnings.
fn told(result: Result<Config, String>) -> String {
    result.map_or_else(|error| error, |config| texts(&config).join("\n"))
}

fn settings(config: Config) -> String {
    format!("{:?}", config.without_warnings())
}

#[test]
fn cfg_01_an_empty_setting_is_named() {
    for (flag, source) in single_flags().flat_map(|flag| SOURCES.map(|source| (flag, source))) {
        let result = given(source, flag, " ", &[]);
        let is_refused = result.is_err();
        let text = told(result).to_lowercase().replace('_', "-");
        let has_cause = |line: &str| line.contains("is empty") || line.contains("it must be");
        let is_named = text.lines().any(|line| line.contains(flag.name) && has_cause(line));
        // A password may consist of spaces.
        assert!(is_named || flag.name == "join-password", "{} {source:?}: {text}", flag.name);
        // Templates leave variables and keys empty, and have started earlier releases with them.
        let may_be_refused = source == Source::Argument || flag.name.starts_with("join");
        assert!(!is_refused || may_be_refused, "{} {source:?}: {text}", flag.name);
    }
    let text = told(given(Source::Variable, flags::find("backup-retention").unwrap(), "", &[]));
    assert!(text.contains("ETCD_BACKUP_RETENTION is empty, so its default 168h applies"), "{text}");
}

#[test]
fn cfg_01_spaces_around_a_value_change_nothing_or_are_named() {
    for (flag, source) in own_flags().flat_map(|flag| SOURCES.map(|source| (flag, source))) {
        let value = another_value(flag);
        let others = companions(flag.name);
        let plain = given(source, flag, value, others).unwrap();
        let spaced = given(source, flag, &format!(" {value} \r"), others).unwrap();
        if flag.name == "join-password" {
            assert!(told(Ok(spaced)).contains("--join-password has spaces"));
        } else {
            assert_eq!(settings(spaced), settings(plain), "{} {source:?}", flag.name);
        }
    }
}

#[test]
fn cfg_01_the_last_of_two_values_counts_and_the_flag_is_named() {
    for flag in single_flags() {
        let value = another_value(flag);
        let twice = |source, first: &str| {
            let first = format!("--{}={first}", flag.name);
            given(source, flag, value, &[companions(flag.name), &[&first]].concat()).unwrap()
        };
        let same = twice(Source::Argument, value);
        assert!(!told(Ok(same.clone())).contains("more than once"), "{}", flag.name);
        for source in [Source::Argument, Source::File] {
            let both = twice(source, flag.default);
            let is_named = |it: &&str| it.contains(flag.name) && it.contains("last value counts");
            assert!(texts(&both).iter().any(is_named), "{} {source:?}", flag.name);
            assert_eq!(settings(both), settings(same.clone()), "{} {source:?}", flag.name);
        }
    }
}

#[test]
fn cfg_01_a_setting_that_lacks_another_is_named() {
    for (flag, source) in own_flags().flat_map(|flag| SOURCES.map(|source| (flag, source))) {
        let alone = given(source, flag, another_value(flag), &[]);
        let is_refused = alone.is_err();
        let text = told(alone);
        let is_named = is_refused && text.contains(&format!("--{} needs", flag.name))
            || text.contains(&format!("--{} has no effect", flag.name));
        assert_eq!(is_named, !companions(flag.name).is_empty(), "{}: {text}", flag.name);
    }
}

#[test]
fn cfg_01_a_setting_that_the_file_replaces_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let from_file = format!("--config-file={}", file.path().display());
    for flag in single_flags() {
        let variable = flags::variable(flag.name);
        let argument = format!("--{}={}", flag.name, another_value(flag));
        let read = config(&[&from_file, &argument], &[(&variable, another_value(flag))]);
        for source in [format!("--{}", flag.name), variable] {
            let warning = format!("{source} has no effect: --config-file");
            assert!(texts(&read).iter().any(|it| it.starts_with(&warning)), "{source}");
        }
    }
}

#[test]
fn cfg_01_every_given_key_counts_and_a_setting_without_one_is_noticed() {
    const OTHER_KEY: &str = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87";
    let flag = flags::find(backup::KEYS).unwrap();
    let key = another_value(flag);
    assert!(given(Source::Argument, flag, "", &[]).unwrap_err().contains("is empty"));
    for (source, value) in [(Source::Argument, ","), (Source::Variable, ""), (Source::File, "")] {
        assert!(given(source, flag, value, &[]).unwrap().backup_encoding.names_no_key);
    }
    let first = format!("--{}={OTHER_KEY}", flag.name);
    for source in [Source::Argument, Source::File] {
        let read = given(source, flag, key, &[&first]).unwrap().backup_encoding;
        assert_eq!(read.wanted.public_keys, [key, OTHER_KEY]);
        assert_eq!(read.former.public_keys, [key]);
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let from_file = format!("--config-file={}", file.path().display());
    let read = config(&[&from_file, &first], &[("ETCD_BACKUP_ENCRYPT_TO", key)]).backup_encoding;
    assert_eq!(read.wanted.public_keys, [key, OTHER_KEY]);
    assert!(read.former.is_plain());
    let swallowed = config(&["--backup-to", &first], &[]).backup_encoding;
    assert_eq!(swallowed.wanted.public_keys, [OTHER_KEY]);
}

#[test]
fn cfg_01_a_refusal_says_what_is_allowed() {
    let typed = own_flags().filter(|flag| !matches!(flag.kind, Kind::Text | Kind::List));
    for (flag, source) in typed.flat_map(|flag| SOURCES.map(|source| (flag, source))) {
        let text = given(source, flag, "maybe", &[]).unwrap_err();
        let is_named = text.to_lowercase().replace('_', "-").contains(flag.name);
        assert!(is_named && text.contains(": it must be "), "{source:?}: {text}");
    }
    let (_, text) = error(&["--self-healing", "false"], &[]);
    assert!(text.ends_with("write --self-healing=false"), "{text}");
}

#[test]
fn only_own_flags_take_more_spellings() {
    let read = config(
        &["--backup-to=b", "--backup-log-bytes=1.5Gi", "--scrub-interval=7d", "--lease-reads=Yes"],
        &[("ETCD_MAX_BUFFERED_READ_BYTES", "500 MB"), ("ETCD_ACTIVITY_HISTORY", "off")],
    );
    assert_eq!(read.node.backup_log_bytes, 3 << 29);
    assert_eq!(read.node.limits.buffered_read_bytes, Some(500_000_000));
    assert_eq!(read.node.scrub_interval, Duration::from_hours(7 * 24));
    assert!(read.node.lease_reads && !read.activity_history);
    assert_eq!(config(&["--container=on"], &[]).data_dir.to_str(), Some("/var/lib/coracle"));
    for etcds in ["--pre-vote=yes", "--max-request-bytes=1Mi", "--corrupt-check-time=1d"] {
        assert!(error(&[etcds], &[]).1.ends_with(": parse error"), "{etcds}");
    }
}

#[test]
fn a_doubtful_setting_starts_with_a_warning() {
    const JOIN: &str = "--join=http://127.0.0.1:7";
    for (arguments, warning) in [
        (&["--self-healing=no", "--scrub-interval=1h"][..], "--scrub-interval has no effect with"),
        (&["--enable-grpc-gateway=false", "--gateway-error-key"], "--gateway-error-key has no"),
        (&[JOIN, "--join-cacert=ca.pem"], "--join-cacert has no effect because --join has no"),
        (&[JOIN, "--backup-to=b", "--start-from-backup"], "--start-from-backup has no effect"),
        (
            &[JOIN, "--join-user=root:secret", "--join-password=secret"],
            "--join-user contains a colon",
        ),
        (&[JOIN, "--join-user=root: secret"], "--join-user has spaces"),
        (&[JOIN, "--join-user=root", "--join-password='secret'"], "--join-password has quotes"),
        (&["--backup-to", "--backup-compress"], "--backup-to has no value"),
        (&["--backup-to=${FOLDER}/etcd"], "--backup-to contains an unexpanded variable"),
        (&["--backup-to=/mnt/a # nightly"], "--backup-to has a comment"),
        (&["--backup-to=/mnt/a,/mnt/b"], "--backup-to takes one destination"),
        (&["--backup-to=b", "--backup-log-bytes=0"], "--backup-log-bytes is 0"),
        (&["--backup-to=b", "--backup-retention=-1h"], "--backup-retention is negative"),
        (&["--compare-interval=3600ns"], "--compare-interval is only 3.6"),
    ] {
        let text = texts(&config(arguments, &[])).join("\n");
        assert!(text.contains(warning) && !text.contains("secret"), "{arguments:?}: {text}");
    }
    let meant = ["--name=a", "--data-dir=d", "--backup-compress=false", "--former-peers-wait=0"];
    assert_eq!(config(&meant, &[]).warnings, []);
}

#[test]
fn a_password_file_may_come_from_any_editor_and_is_never_corrected() {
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
        assert_eq!(read.root_password.as_deref(), Some(password));
        let text = texts(&read).join("\n");
        assert_eq!(text.contains("--root-password-file has"), is_warned_of, "{password}: {text}");
    }
    std::fs::write(&file, b"s\xe9cret").unwrap();
    assert!(error(&[&argument], &[]).1.ends_with("must be saved in UTF-8 or UTF-16"));
}
