//! `diff`: lists the keys, leases, users and roles in which two sources differ.
//!
//! It compares each source at its newest revision, and not their histories. Both are read in the
//! order of their keys, and each difference is printed when it is found.

mod items;
mod report;

use std::cmp::Ordering;
use std::io::{self, BufWriter};
use std::path::Path;

use coracle_ctl::args::ParsedArgs;

use self::items::{Item, ItemKind, ItemReader};
use self::report::DiffReport;
use super::source::StateSource;
use super::{Failure, wants_json};

/// The exit codes, which match those of `diff(1)`.
const EXIT_DIFFERENT: u8 = 1;
pub(super) const EXIT_FAILED: u8 = 2;

/// The items that the two sources have under the same name.
enum ItemPair {
    OnlyInFirst(Item),
    OnlyInSecond(Item),
    InBoth { first: Item, second: Item },
}

pub(super) fn diff(parsed: &ParsedArgs) -> Result<String, Failure> {
    let [first_path, second_path] = parsed.arguments.as_slice() else {
        return Err(Failure::arguments(
            "diff requires exactly two arguments: data directories, snapshots or database files",
        ));
    };
    let first_path = String::from_utf8_lossy(first_path);
    let second_path = String::from_utf8_lossy(second_path);
    let out = BufWriter::new(io::stdout().lock());
    let mut report = DiffReport::new(out, wants_json(parsed)?, parsed.is_enabled("values"));
    let open = |path: &str, flag: &str| {
        let wal_dir = Some(parsed.text(flag)).filter(|path| !path.is_empty());
        StateSource::open(path, wal_dir.map(Path::new), parsed)
    };
    let first = open(&first_path, "first-wal-dir")?;
    let second = open(&second_path, "second-wal-dir")?;
    report.print_source("first", &first_path, &first)?;
    report.print_source("second", &second_path, &second)?;
    for subject in ItemKind::ALL {
        let first = ItemReader::new(&first.state, subject)?;
        let second = ItemReader::new(&second.state, subject)?;
        merge_join(first, second, |pair| report.report_pair(subject, &pair))?;
    }
    match report.finish()? {
        true => Ok(String::new()),
        false => Err(Failure::silent(EXIT_DIFFERENT)),
    }
}

fn merge_join(
    mut firsts: ItemReader<'_>,
    mut seconds: ItemReader<'_>,
    mut visit: impl FnMut(ItemPair) -> Result<(), Failure>,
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
            (Some(first), Some(second)) => ItemPair::InBoth { first, second },
            (Some(first), None) => ItemPair::OnlyInFirst(first),
            (None, Some(second)) => ItemPair::OnlyInSecond(second),
            (None, None) => return Ok(()),
        })?;
    }
}
