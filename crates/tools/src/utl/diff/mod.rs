//! `diff`: lists the keys, leases, users and roles in which two sources differ.
//!
//! It compares each source at its newest revision, and not their histories. Both are read in the
//! order of their keys, and each difference is printed when it is found.

mod items;
mod report;

use std::cmp::Ordering;
use std::io::{self, BufWriter};
use std::path::Path;

use coracle_ctl::args::Parsed;

use self::items::{Item, Items, Subject};
use self::report::Report;
use super::source::Source;
use super::{Failure, wants_json};

/// Exit codes, as those of the program `diff`.
const DIFFERENT: u8 = 1;
pub(super) const FAILED: u8 = 2;

/// What the sources have under one name.
enum Pair {
    OnlyInFirst(Item),
    OnlyInSecond(Item),
    InBoth { first: Item, second: Item },
}

pub(super) fn diff(parsed: &Parsed) -> Result<String, Failure> {
    let [first_path, second_path] = parsed.arguments.as_slice() else {
        return Err(Failure::arguments(
            "diff requires exactly two arguments: data directories, snapshots or database files",
        ));
    };
    let first_path = String::from_utf8_lossy(first_path);
    let second_path = String::from_utf8_lossy(second_path);
    let out = BufWriter::new(io::stdout().lock());
    let mut report = Report::new(out, wants_json(parsed)?, parsed.is_on("values"));
    let open = |path: &str, flag: &str| {
        let wal_dir = Some(parsed.text(flag)).filter(|path| !path.is_empty());
        Source::open(path, wal_dir.map(Path::new), parsed)
    };
    let first = open(&first_path, "first-wal-dir")?;
    let second = open(&second_path, "second-wal-dir")?;
    report.source("first", &first_path, &first)?;
    report.source("second", &second_path, &second)?;
    for subject in Subject::ALL {
        let first = Items::new(&first.state, subject)?;
        let second = Items::new(&second.state, subject)?;
        merge(first, second, |pair| report.pair(subject, &pair))?;
    }
    match report.finish()? {
        true => Ok(String::new()),
        false => Err(Failure::silent(DIFFERENT)),
    }
}

fn merge(
    mut firsts: Items<'_>,
    mut seconds: Items<'_>,
    mut visit: impl FnMut(Pair) -> Result<(), Failure>,
) -> Result<(), Failure> {
    loop {
        let order = match (firsts.peek()?, seconds.peek()?) {
            (Some(first), Some(second)) => first.name.cmp(&second.name),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let first = order.is_le().then(|| firsts.take()).flatten();
        let second = order.is_ge().then(|| seconds.take()).flatten();
        visit(match (first, second) {
            (Some(first), Some(second)) => Pair::InBoth { first, second },
            (Some(first), None) => Pair::OnlyInFirst(first),
            (None, Some(second)) => Pair::OnlyInSecond(second),
            (None, None) => return Ok(()),
        })?;
    }
}
