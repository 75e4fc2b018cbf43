//! The record of solved steps: in the browser's storage, and as a file for another browser or a
//! teacher.

use coracle_lessons::homework::file::{BadFile, Evidence, HandIn, Work};
use coracle_lessons::homework::lesson_and_step;
use serde_json::{Value, json};

use super::load::link;
use crate::dom;

/// The names of the solved steps, one in each line.
const DONE: &str = "coracle-lessons";
/// A step and its run in each line. It has a key of its own, so that it can be given up for
/// [`DONE`] when the storage is full.
const RUNS: &str = "coracle-solutions";
/// The field of a file that says what it is, and in which version.
const FORMAT: &str = "coracle_progress";

/// A longer run is not kept. Most have less than a kilobyte.
const RUN_BYTES_MAX: usize = 64 * 1024;
const PLACE_BYTES_MAX: usize = 2_000;
const STEPS_MAX: usize = 2_000;
/// Browsers store about 5 MB for a site, and a file has a step's name twice beside its run.
const RUNS_BYTES_MAX: usize = 1024 * 1024;

/// A step that a learner has solved without its solution being shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Solved {
    /// `LESSON/STEP`. The lesson is a name, an address, or empty for a lesson from a file.
    pub(crate) place: String,
    /// The learner's run as links encode it, or empty.
    run: String,
}

impl Solved {
    /// Keeps only the run of `link`, so that [`Solved::link`] always leads into this page.
    pub(crate) fn new(place: &str, link: &str) -> Solved {
        let run = link.split_once("#run=").and_then(|(_, rest)| rest.split('&').next());
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        let run = run.filter(|run| run.len() <= RUN_BYTES_MAX && run.bytes().all(is_base64));
        Solved { place: place.into(), run: run.unwrap_or_default().into() }
    }

    pub(crate) fn lesson_and_step(&self) -> (&str, &str) {
        lesson_and_step(&self.place)
    }

    /// The part of an address that replays the solution.
    pub(crate) fn link(&self) -> Option<String> {
        let (lesson, step) = self.lesson_and_step();
        (!self.run.is_empty()).then(|| format!("#run={}&{}", self.run, &link(lesson, step)[1..]))
    }
}

/// Adds steps to a record. A step that it has already keeps its run, if it has one.
pub(crate) fn merge(record: &mut Vec<Solved>, more: impl IntoIterator<Item = Solved>) {
    for solved in more {
        match record.iter_mut().find(|known| known.place == solved.place) {
            Some(known) if known.run.is_empty() => *known = solved,
            Some(_) => {}
            None => record.push(solved),
        }
    }
}

/// The steps that were solved in this browser.
pub(crate) fn stored() -> Vec<Solved> {
    let (done, runs) = (dom::stored(DONE), dom::stored(RUNS).unwrap_or_default());
    let runs: Vec<_> = runs.lines().filter_map(|line| line.split_once('\t')).collect();
    let solved = |place: &str| {
        let run = runs.iter().find(|(known, _)| *known == place);
        Solved::new(place, run.map_or("", |(_, run)| run))
    };
    done.unwrap_or_default().lines().map(solved).collect()
}

/// Stores a record. If there is too little room, the oldest runs are omitted. Returns whether the
/// names of the steps were stored.
pub(crate) fn store(record: &[Solved]) -> bool {
    let done: Vec<&str> = record.iter().map(|solved| solved.place.as_str()).collect();
    let done = done.join("\n");
    let is_stored = dom::store(DONE, &done) || dom::store(RUNS, "") && dom::store(DONE, &done);
    let with_run = record.iter().filter(|solved| !solved.run.is_empty());
    let lines: Vec<_> = with_run.map(|it| format!("{}\t#run={}", it.place, it.run)).collect();
    let mut kept = &lines[..];
    loop {
        let runs = kept.join("\n");
        if runs.len() <= RUNS_BYTES_MAX && dom::store(RUNS, &runs) || kept.is_empty() {
            return is_stored;
        }
        kept = &kept[kept.len().div_ceil(8)..];
    }
}

/// The file of a record. Its links begin with the address `page`.
pub(crate) fn to_file(record: &[Solved], page: &str) -> String {
    let step = |solved: &Solved| {
        let (lesson, step) = solved.lesson_and_step();
        let link = solved.link().map(|link| format!("{page}{link}"));
        json!({ "lesson": lesson, "step": step, "link": link }).to_string()
    };
    let steps: Vec<_> = record.iter().map(step).collect();
    format!("{{\"{FORMAT}\": 1, \"steps\": [\n{}\n]}}\n", steps.join(",\n"))
}

/// Reads a file.
pub(crate) fn from_file(file: &str) -> Result<Vec<Solved>, BadFile> {
    let file: Value = serde_json::from_str(file).map_err(|_| BadFile::Other)?;
    let steps = match (file[FORMAT].as_u64(), file["steps"].as_array()) {
        (Some(1), Some(steps)) if steps.len() > STEPS_MAX => return Err(BadFile::TooLarge),
        (Some(1), Some(steps)) => steps,
        (Some(2..), _) => return Err(BadFile::Newer),
        _ => return Err(BadFile::Other),
    };
    let solved = |step: &Value| {
        let name = step["step"].as_str().filter(|name| !name.is_empty() && !name.contains('/'))?;
        let place = format!("{}/{name}", step["lesson"].as_str()?);
        // A line break or a tab would separate entries in the browser's storage.
        let is_valid = place.len() <= PLACE_BYTES_MAX && !place.contains(char::is_control);
        is_valid.then(|| Solved::new(&place, step["link"].as_str().unwrap_or_default()))
    };
    let steps: Option<Vec<_>> = steps.iter().map(solved).collect();
    let mut record = Vec::new();
    merge(&mut record, steps.ok_or(BadFile::Damaged)?);
    Ok(record)
}

/// Reads a file for the table of a class. It has neither a name nor the hash of its release.
pub fn as_homework(name: &str, file: &str) -> Result<HandIn, BadFile> {
    let task = |Solved { place, run }| {
        let answer = (!run.is_empty()).then(|| Evidence::Run(format!("#run={run}")));
        (place, Work { solved: true, answer, ..Work::default() })
    };
    let tasks = from_file(file)?.into_iter().map(task).collect();
    Ok(HandIn { name: name.to_owned(), homework: None, tasks })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_as_it_was_written() {
        let record = [
            Solved::new("keys/first-key", "https://a.example/#run=q1-_&lesson=keys"),
            Solved::new("https://b.example/c.md?d&e/one", "#run=q2"),
            Solved::new("/two", ""),
        ];
        assert_eq!(from_file(&to_file(&record, "https://a.example/")).unwrap(), record);
        assert_eq!(
            record[1].link().unwrap(),
            "#run=q2&lesson=https://b.example/c.md?d%26e&step=one"
        );
    }

    #[test]
    fn only_the_run_of_a_link_is_kept() {
        let link = |link: &str| Solved::new("keys/a", link).link();
        assert_eq!(link("javascript:f()#run=q1&x").unwrap(), "#run=q1&lesson=keys&step=a");
        assert_eq!(link("https://a.example/"), None);
        assert_eq!(link("#run=\"><b>"), None);
        assert_eq!(link(&format!("#run={}", "q".repeat(RUN_BYTES_MAX + 1))), None);
    }

    #[test]
    fn a_bad_file_gets_a_sentence() {
        let with = |steps: &str| from_file(&format!(r#"{{"{FORMAT}": 1, "steps": [{steps}]}}"#));
        assert_eq!(from_file("[1"), Err(BadFile::Other));
        assert_eq!(from_file("[]"), Err(BadFile::Other));
        assert_eq!(from_file(r#"{"coracle_progress": 2}"#), Err(BadFile::Newer));
        assert_eq!(with("7"), Err(BadFile::Damaged));
        assert_eq!(with(r#"{"lesson": "a\nb", "step": "c"}"#), Err(BadFile::Damaged));
        assert_eq!(with(&["7"; STEPS_MAX + 1].join(",")), Err(BadFile::TooLarge));
    }
}
