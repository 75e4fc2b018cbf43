//! Tests how the limits file is read, and which of its rules are reported as unused.

use super::*;
use crate::config::{self, ParsedCommand};

fn parse_rules(list: &str) -> Vec<Arc<Rule>> {
    rules::parse(&format!("limits: [{list}]")).unwrap()
}

#[test]
fn alternative_spellings_parse_to_the_same_rule() {
    for (plain, spellings) in [
        ("bytes-per-second: 10485760", &["bytes-per-second: 10Mi", "bytes_per_second: 10 mib"][..]),
        ("bytes-per-second: 2000000", &["bytes-per-second: 2M", "bytesPerSecond: 2MB/s"]),
        ("per-caller: true", &["per-caller: yes", "per-caller: 'true'", "Per-Caller: ON"]),
        ("per-caller: false", &["per-caller: no", "per-caller: 0"]),
        ("watchers: 1000000", &["watchers: 1e+06", "watchers: 1_000_000", "watchers: 1000k"]),
        ("leases: 5", &["leases: 5.0", "leases: ' 5 '", "<<: {user: b, leases: 5}"]),
        (
            "requests-per-second: 1500",
            &["requests-per-second: 1.5k", "requests-per-second: 1500/s"],
        ),
        ("mode: report", &["mode: Report"]),
        ("mode: enforce", &["mode: null"]),
        ("address: 192.0.2.1", &["address: ' 192.0.2.1/32 '"]),
    ] {
        let rule = |field| parse_rules(&format!("{{user: a, {field}}}"));
        spellings.iter().for_each(|it| assert_eq!(rule(*it), rule(plain), "{it}"));
    }
    assert_eq!(rules::parse("---\nlimits:\n- user: a\n---\n"), Ok(parse_rules("{user: a}")));
}

#[test]
fn an_ambiguous_or_invalid_value_is_rejected_with_a_hint() {
    for (line, cause) in [
        ("  watchers: 1.000", "is not a whole number"),
        ("  watchers: 1,000", "is not a whole number"),
        ("  bytes-per-second: 10Mib", "is not a size"),
        ("  per-caller: maybe", "is not true or false"),
        ("  User: b", "`user` is set twice"),
        ("  address: *", "write \"*\" in quotes"),
        ("\tleases: 1", "YAML needs plain spaces"),
        ("  leases:\u{a0}1", "YAML needs plain spaces"),
        ("---\nlimits: []", "put all rules into one list"),
    ] {
        let error = rules::parse(&format!("limits:\n- user: a\n{line}\n")).unwrap_err();
        assert!(error.contains(cause), "{line}: {error}");
    }
}

#[test]
fn the_file_may_use_common_encodings_and_line_endings() {
    let Ok(ParsedCommand::Serve(config)) = config::parse(&[], &[]) else {
        panic!("no configuration")
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        LimitsFile::open(file.path(), &config).map(|file| file.rules())
    };
    let text = "\u{feff}limits:\r\n- user: Jürgen\r\n";
    for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
        let saved = Vec::from_iter(text.encode_utf16().flat_map(bytes_of));
        assert_eq!(read(&saved), Ok(parse_rules("{user: Jürgen}")));
    }
    assert_eq!(read(b"limits:\n- user: a # J\xfcrgen"), Ok(parse_rules("{user: a}")));
    let error = read(b"limits:\n- user: J\xfcrgen").unwrap_err();
    assert!(error.contains("save the file as UTF-8 at line 2"), "{error}");
}

#[test]
fn a_rule_shadowed_by_earlier_rules_is_reported() {
    for (earlier, last, is_reported) in [
        ("{address: '*'}", "{address: 127.0.0.1}", true),
        ("{address: '*'}", "{user: root}", true),
        ("{user: a}", "{user: a}", true),
        ("{user: '*'}", "{user: a, address: '::1'}", true),
        ("{certificate: '*'}", "{certificate: c}", true),
        ("{address: 192.0.2.9/24}", "{user: a, address: 192.0.2.128/25}", true),
        ("{address: 192.0.2.0/25}, {address: 192.0.2.128/25}", "{address: 192.0.2.0/24}", true),
        ("{address: 192.0.2.0/25}", "{address: 192.0.2.0/24}", false),
        ("{address: 0.0.0.0/0}", "{address: '::1'}", false),
        ("{address: 0.0.0.0/0}, {address: '::/0'}", "{address: '*'}", false),
        ("{user: root}", "{address: '*'}", false),
        ("{user: a}", "{user: '*'}", false),
        ("{user: '*'}", "{certificate: c}", false),
        ("{user: a, address: '::1'}", "{user: a}", false),
    ] {
        let found =
            unused_rules::unmatchable_rules(&parse_rules(&format!("{earlier}, {last}")), true);
        assert_eq!(found.len(), usize::from(is_reported), "{earlier}, {last}: {found:?}");
    }
    let found =
        unused_rules::unmatchable_rules(&parse_rules("{user: a}, {user: '*'}, {user: b}"), true);
    assert!(found[0].starts_with("No caller matches rule 3 (user b): "), "{found:?}");
    assert!(found[0].contains("rule 2 (user *)"), "{found:?}");
    assert_eq!(
        unused_rules::unmatchable_rules(&parse_rules(&"{user: a},".repeat(10_000)), true).len(),
        10
    );
}

#[test]
fn a_rule_with_an_unmatchable_selector_is_reported() {
    let by_content = |rule, has_certificates| {
        unused_rules::unmatchable_rules(&parse_rules(rule), has_certificates)
    };
    assert!(by_content("{address: 0.0.0.0}", true)[0].contains("for all addresses"));
    assert!(by_content("{certificate: c}", false)[0].contains("--client-cert-auth"));
    for rule in ["{certificate: CN=c}", "{certificate: 'c '}", "{certificate: 'web-*'}"] {
        assert!(by_content(rule, true)[0].contains("exact common name"), "{rule}");
    }
    assert!(by_content("{certificate: '*.example.com'}", true).is_empty());

    let rules = parse_rules("{user: root}, {user: 'ann ', leases: 1}, {user: '*', leases: 2}");
    let by_users =
        |is_enabled| unused_rules::user_warnings(&rules, is_enabled, |name| name == "root");
    let [unknown] = by_users(true).try_into().unwrap();
    assert!(unknown.contains("rule 2 (user ann ): no user has exactly this name"), "{unknown}");
    let [second, third] = by_users(false).try_into().unwrap();
    assert!(second.contains("rule 2") && third.contains("authentication is disabled"), "{third}");
}
