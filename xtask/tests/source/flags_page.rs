//! Generates and checks `docs/flags.md`, and checks the names by which the server reads its flags.

#[path = "../../../server/src/config/gate_table.rs"]
#[expect(unreachable_pub, reason = "the server exports these types")]
mod gate_table;
#[path = "../../../server/src/config/row.rs"]
#[expect(dead_code, reason = "the page does not show the types of values")]
mod row;
#[path = "../../../server/src/config/table.rs"]
mod table;

use std::fmt::Write;

use self::gate_table::{GATES, Gate, GateEffect};
use self::row::{Flag, FlagEffect, SECTIONS};
use self::table::FLAGS;
use crate::text::{SOURCES, Source};

const CONFIG: &str = "server/src/config";

/// The text of `docs/flags.md`.
fn markdown() -> String {
    let mut text = String::from(
        "<a id=\"flags\"></a>\n\n# Configuration flags\n\nThese are the flags of `coracle serve`.\n\
         Each flag `--a-b` can also be set as the environment variable `ETCD_A_B`, or as the key \
         `a-b` in the `--config-file`.\nFlags marked \"not in etcd\" also accept `yes` and `no`, \
         sizes such as `512MiB`, and durations such as `7d`.\nA warning is logged if one of them \
         is empty, repeated or has no effect.\n\n\
         A test generates this page from `server/src/config/table.rs`.\n",
    );
    let mut table = |title: &str, flags: &mut dyn Iterator<Item = &Flag>| {
        _ = write!(text, "\n## {title}\n\n| flag | default | description |\n|---|---|---|\n");
        for flag in flags {
            let default = if flag.default.is_empty() { "" } else { &format!("`{}`", flag.default) };
            _ = writeln!(text, "| `--{}` | {default} | {} |", flag.name, flag.help_line());
        }
    };
    for (section, title) in SECTIONS {
        table(title, &mut FLAGS.iter().filter(|flag| flag.section == *section));
    }
    let is_old = |flag: &&Flag| {
        matches!(
            flag.effect,
            FlagEffect::AliasOf(_)
                | FlagEffect::Gate(_)
                | FlagEffect::Deprecated(..)
                | FlagEffect::Removed(_)
        )
    };
    table("Accepted with a warning", &mut FLAGS.iter().filter(is_old));
    text + &feature_gates_markdown()
}

fn feature_gates_markdown() -> String {
    let mut text = String::from(
        "\n## Feature gates\n\nSet them as `--feature-gates=A=true,B=false`. `AllAlpha` and \
         `AllBeta` set the remaining gates of that stage.\n\n\
         | gate | stage | default | description |\n|---|---|---|---|\n",
    );
    for Gate { name, stage, default, effect } in GATES {
        let effect = match effect {
            GateEffect::Supported(meaning) => meaning.to_string(),
            GateEffect::NoEffect(reason) => format!("No effect: {reason}."),
        };
        let stage = stage.label().to_lowercase();
        _ = writeln!(text, "| `{name}` | {stage} | `{default}` | {effect} |");
    }
    text
}

/// Run with `CORACLE_BLESS=1` to regenerate the page.
#[test]
fn the_flags_page_is_up_to_date() {
    let path = &crate::root().join("docs/flags.md");
    if std::env::var_os("CORACLE_BLESS").is_some() {
        std::fs::write(path, markdown()).unwrap();
    }
    let page = std::fs::read_to_string(path).unwrap_or_default();
    assert!(page == markdown(), "docs/flags.md is out of date: run this test with CORACLE_BLESS=1");
}

/// Finds flag names in the configuration code that do not exist, and would read as empty values.
/// `Values::get` asserts the name too, but only on code paths that a test reaches.
fn unknown_flags(sources: &[Source]) -> Vec<String> {
    // Known names that are not flags: the options of `--auth-token`, and keys that only the
    // configuration file has.
    let others = "priv-key pub-key sign-method config-file allowed-cn allowed-hostname crl-file \
                  client-transport-security peer-transport-security discovery-config \
                  socket-options";
    let is_known = |name: &str| {
        FLAGS.iter().any(|flag| flag.name == name) || others.split(' ').any(|it| it == name)
    };
    let is_in_name = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    let is_word = |word: &str| !word.is_empty() && word.chars().all(is_in_name);
    let mut violations = Vec::new();
    for Source { path, text } in sources.iter().filter(|it| it.is_in(CONFIG)) {
        if path.ends_with("tests.rs") || path.ends_with("table.rs") {
            continue;
        }
        let code = text.split("\nmod tests {").next().unwrap_or_default();
        let pieces = Vec::from_iter(code.split('"'));
        for pair in pieces.windows(2) {
            let (before, name) = (pair[0], pair[1]);
            let getter = before.strip_suffix('(').and_then(|it| it.rsplit_once("values."));
            let is_read = getter.is_some_and(|(_, method)| method.split('_').all(is_word));
            let looks_like_flag = name.contains('-') && name.split('-').all(is_word);
            if (is_read || looks_like_flag) && !is_known(name) {
                violations.push(format!("{path}: there is no flag --{name}"));
            }
        }
    }
    violations
}

#[test]
fn the_configuration_names_only_flags_that_exist() {
    assert!(SOURCES.iter().any(|source| source.is_in(CONFIG)), "{CONFIG} has moved");
    assert_eq!(unknown_flags(&SOURCES), [""; 0]);
}

#[test]
fn a_misspelt_flag_is_rejected() {
    let count = |text| unknown_flags(&[Source::new(&format!("{CONFIG}/build.rs"), text)]).len();
    assert_eq!(count("values.text(\"name\"); require(\"data-dir\");"), 0);
    assert_eq!(count("values.text(\"nmae\"); require(\"data-dri\");"), 2);
}
