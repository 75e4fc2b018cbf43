//! Replays etcdctl's recorded sessions in the web UI's laboratory: see
//! [`coracle_tests::transcript`].

use std::env;
use std::fs;

use coracle_tests::transcript::{
    BrowserPage, expected_for_ctl, line_diff, play_in_browser, without_outputs,
};

/// Name prefixes of the transcripts that cannot run in a browser, each with the reason.
const SKIPPED_TRANSCRIPTS: [(&str, &str); 2] = [
    ("lock", "it runs a program while it holds the lock"),
    ("watch_exec", "it runs a program for each event"),
];

/// Steps whose output is expected to differ in a browser: transcript, substring of the step,
/// reason.
const EXPECTED_DIFFERENCES: [(&str, &str, &str); 9] = [
    ("auth", "< bp more", "the terminal warns that it drops the second word"),
    ("endpoint", "127.0.0.1:1 ", "the error says that no simulated node has this address"),
    ("hashkv", "endpoint hashkv -w json", "etcdctl 3.5 does not know the field `hash_revision`"),
    ("json", "endpoint status -w json", "etcdctl 3.5 lacks the status fields of 3.6"),
    ("json", "endpoint hashkv -w json", "etcdctl 3.5 lacks `hash_revision`"),
    ("lease_expiry", "lease grant 1\n", "the minimum TTL depends on the election timeout"),
    ("member_learner", "add another", "the laboratory accepts learners up to its node limit"),
    ("member_learner", "member list", "the additional learner is listed"),
    ("snapshot", "snapshot save <tmp>", "etcdctl prints the server's version since 3.6"),
];

/// The transcript without the outputs of steps that may differ.
fn strip_expected_differences(name: &str, text: &str) -> String {
    let differs = |step: &str| {
        // A substring that ends with a line break matches only the end of a step.
        let step = format!("{step}\n");
        EXPECTED_DIFFERENCES
            .iter()
            .any(|(transcript, part, _)| *transcript == name && step.contains(part))
    };
    without_outputs(text, differs)
}

#[test]
#[ignore = "needs a browser: cargo xtask test browser"]
fn commands_in_the_browser_print_what_etcdctl_prints() {
    let mut names: Vec<String> = fs::read_dir("data/transcripts")
        .unwrap()
        .filter_map(|entry| entry.unwrap().path().file_stem()?.to_str().map(str::to_owned))
        .filter(|name| !SKIPPED_TRANSCRIPTS.iter().any(|(prefix, _)| name.starts_with(prefix)))
        .filter(|name| env::var("TRANSCRIPT").map_or(true, |only| only == *name))
        .collect();
    names.sort();
    assert!(!names.is_empty(), "no transcript found");
    let mut page = BrowserPage::open().unwrap();
    let mut failures = Vec::new();
    for name in names {
        println!("{name}");
        let text = fs::read_to_string(format!("data/transcripts/{name}.txt")).unwrap();
        let expected = strip_expected_differences(&name, &expected_for_ctl(&text));
        let played = play_in_browser(&mut page, &text)
            .map(|actual| strip_expected_differences(&name, &actual));
        match played {
            Ok(actual) if actual == expected => {}
            Ok(actual) => failures.push(format!("{name}:\n{}", line_diff(&expected, &actual))),
            Err(error) => failures.push(format!("{name}: {error:#}")),
        }
    }
    assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
}
