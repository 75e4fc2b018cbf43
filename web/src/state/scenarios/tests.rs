//! Plays every scenario without a browser, and compares what the page says at each stop with the
//! texts in `tests/data/scenarios`. With `UPDATE=1` the texts are written anew: read them then.

use std::cell::RefCell;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use coracle_sim::laboratory::Laboratory;
use futures_util::FutureExt;

use super::*;
use crate::paint::format_clock;
use crate::words::exit_code;
use crate::words::scenarios::ALL;

/// A laboratory without a page, and what was typed into its terminal.
struct Bench {
    laboratory: RefCell<Laboratory>,
    commands: RefCell<Vec<(String, Option<NodeNumber>, u64)>>,
}

impl Engine for Bench {
    async fn ask(&self, make: impl FnOnce(u64) -> Request) -> Result<Answer, String> {
        self.laboratory.borrow_mut().ask(make)
    }

    fn exec(&self, line: &str, node: Option<NodeNumber>) {
        let id = self.laboratory.borrow_mut().start(line, node, false);
        self.commands.borrow_mut().push((line.to_owned(), node, id));
    }

    fn speed(&self) -> Speed {
        Speed::Full
    }
}

impl Bench {
    /// The terminal, as it is now.
    fn terminal(&self) -> String {
        let laboratory = self.laboratory.borrow();
        let mut text = String::new();
        for (line, node, id) in self.commands.borrow().iter() {
            let output = laboratory.output(*id);
            let node = node.map_or("any".to_owned(), |node| node.to_string());
            let _ = write!(text, "{node} $ {line}\n{}{}", output.stdout, output.stderr);
            let failed = laboratory.finished(*id).filter(|output| output.code != 0);
            text.push_str(&failed.map_or(String::new(), |output| exit_code(output.code)));
        }
        text
    }
}

/// What a visitor reads at all stops of a scenario.
fn read(scenario: &'static Scenario) -> String {
    let laboratory = Laboratory::new(scenario.settings()).into();
    let bench = Bench { laboratory, commands: RefCell::default() };
    let begun = Play::begin(scenario, &bench).now_or_never().expect("nothing is waited for");
    let mut play = begun.expect("the cluster elects a leader");
    let mut text = format!("{}\n{}\n", scenario.title, scenario.about);
    for number in 1..=scenario.stops.len() {
        let told = play.go_on(&bench).now_or_never().expect("nothing is waited for");
        let told = told.unwrap_or_else(|error| panic!("{} {number}: {error}", scenario.id));
        let _ = write!(text, "\n{number}. {}\n{}\n", told.title, told.text);
        for (at, event) in told.events {
            let clock = format_clock(at / 1000);
            let shown = clock.split(' ').next().unwrap_or_default();
            let _ = writeln!(text, "  {shown}  {event}");
        }
    }
    let lab = bench.laboratory.borrow_mut().state();
    assert_eq!(lab.violations, Vec::<String>::new());
    let _ = write!(text, "\nTerminal\n{}", bench.terminal());
    text
}

#[test]
fn every_stop_says_what_the_texts_in_the_tests_say() {
    let folder = Path::new("../tests/data/scenarios");
    let is_update = std::env::var_os("UPDATE").is_some();
    let mut different = Vec::new();
    for scenario in ALL {
        let file = folder.join(format!("{}.txt", scenario.id));
        let told = read(scenario);
        if is_update {
            fs::write(&file, &told).expect("the file can be written");
        }
        if fs::read_to_string(&file).ok().as_ref() != Some(&told) {
            different.push(format!("{}:\n{told}", file.display()));
        }
    }
    assert!(different.is_empty(), "these texts have changed:\n{}", different.join("\n"));
}

#[test]
fn texts_name_no_node_that_is_not_there() {
    for scenario in ALL {
        let file = Path::new("../tests/data/scenarios").join(format!("{}.txt", scenario.id));
        let text = fs::read_to_string(file).expect("each scenario has its text");
        for gap in ["Node  ", "node  ", "LEADER", "OTHER", "TERM"] {
            assert!(!text.contains(gap), "{}: {gap:?}", scenario.id);
        }
    }
}
