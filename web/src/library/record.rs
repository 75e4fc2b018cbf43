//! Persists the solved steps in browser storage, and exports and imports them as a file.

use coracle_lessons::homework::file::{BadFile, StudentAnswer, Submission, TaskWork};
use coracle_lessons::homework::{FILE_LESSON_PREFIX, split_step_key};
use serde_json::{Value, json};

use super::load::link;
use crate::dom;

/// The storage key for the solved steps, one per line.
const SOLVED_KEY: &str = "coracle-lessons";
/// The storage key for the runs, one step and its run per line. It is separate, so that it can be
/// evicted in favour of [`SOLVED_KEY`] when the storage is full.
const RUNS_KEY: &str = "coracle-solutions";
/// The field that identifies a progress file and its format version.
const FORMAT_FIELD: &str = "coracle_progress";

/// The maximum size of one stored run; a longer run is dropped. Most runs are under a kilobyte.
const RUN_BYTES_MAX: usize = 64 * 1024;
const STEP_KEY_BYTES_MAX: usize = 2_000;
const STEPS_MAX: usize = 2_000;
/// The limit for all runs together. Browsers store about 5 MB per site, and an exported file has
/// each step's name twice in addition to its run.
const TOTAL_RUN_BYTES_MAX: usize = 1024 * 1024;

/// A step that a learner has solved without its solution being shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SolvedStep {
    /// `LESSON/STEP`. The lesson is a name, a URL, or that of a `file_step_key`.
    pub(crate) step_key: String,
    /// The learner's run, encoded as in a link, or empty.
    run: String,
}

impl SolvedStep {
    /// Keeps only the run from `link`, so that [`SolvedStep::link`] can never point to another
    /// site.
    pub(crate) fn new(step_key: &str, link: &str) -> SolvedStep {
        let run = link.split_once("#run=").and_then(|(_, rest)| rest.split('&').next());
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        let run = run.filter(|run| run.len() <= RUN_BYTES_MAX && run.bytes().all(is_base64));
        SolvedStep { step_key: step_key.into(), run: run.unwrap_or_default().into() }
    }

    pub(crate) fn lesson_and_step(&self) -> (&str, &str) {
        split_step_key(&self.step_key)
    }

    /// Whether the step is from an unknown lesson file. Older releases stored these as `/STEP`.
    pub(crate) fn is_unattributed(&self) -> bool {
        self.lesson_and_step().0.is_empty()
    }

    /// The URL fragment that replays the solution.
    pub(crate) fn link(&self) -> Option<String> {
        let (lesson, step) = self.lesson_and_step();
        let lesson = if lesson.starts_with(FILE_LESSON_PREFIX) { "" } else { lesson };
        (!self.run.is_empty()).then(|| format!("#run={}&{}", self.run, &link(lesson, step)[1..]))
    }
}

/// Adds steps to a record. A step that is already in it keeps its existing run, if it has one.
pub(crate) fn merge(record: &mut Vec<SolvedStep>, more: impl IntoIterator<Item = SolvedStep>) {
    for solved in more {
        match record.iter_mut().find(|known| known.step_key == solved.step_key) {
            Some(known) if known.run.is_empty() => *known = solved,
            Some(_) => {}
            None => record.push(solved),
        }
    }
}

/// The steps that were solved in this browser.
pub(crate) fn stored() -> Vec<SolvedStep> {
    let (done, runs) = (dom::stored(SOLVED_KEY), dom::stored(RUNS_KEY).unwrap_or_default());
    let runs: Vec<_> = runs.lines().filter_map(|line| line.split_once('\t')).collect();
    let solved = |step_key: &str| {
        let run = runs.iter().find(|(known, _)| *known == step_key);
        SolvedStep::new(step_key, run.map_or("", |(_, run)| run))
    };
    done.unwrap_or_default().lines().map(solved).collect()
}

/// Stores a record. If space is short, the oldest runs are omitted. Returns whether the names of
/// the steps were stored.
pub(crate) fn store(record: &[SolvedStep]) -> bool {
    let done: Vec<&str> = record.iter().map(|solved| solved.step_key.as_str()).collect();
    let done = done.join("\n");
    let is_stored =
        dom::store(SOLVED_KEY, &done) || dom::store(RUNS_KEY, "") && dom::store(SOLVED_KEY, &done);
    let with_run = record.iter().filter(|solved| !solved.run.is_empty());
    let lines: Vec<_> = with_run.map(|it| format!("{}\t#run={}", it.step_key, it.run)).collect();
    let mut kept = &lines[..];
    loop {
        let runs = kept.join("\n");
        if runs.len() <= TOTAL_RUN_BYTES_MAX && dom::store(RUNS_KEY, &runs) || kept.is_empty() {
            return is_stored;
        }
        kept = &kept[kept.len().div_ceil(8)..];
    }
}

/// Serializes a record as a progress file. Its links start with the URL `page`.
pub(crate) fn to_file(record: &[SolvedStep], page: &str) -> String {
    let step = |solved: &SolvedStep| {
        let (lesson, step) = solved.lesson_and_step();
        let link = solved.link().map(|link| format!("{page}{link}"));
        json!({ "lesson": lesson, "step": step, "link": link }).to_string()
    };
    let steps: Vec<_> = record.iter().map(step).collect();
    format!("{{\"{FORMAT_FIELD}\": 1, \"steps\": [\n{}\n]}}\n", steps.join(",\n"))
}

/// Parses a progress file.
pub(crate) fn from_file(file: &str) -> Result<Vec<SolvedStep>, BadFile> {
    let file: Value = serde_json::from_str(file).map_err(|_| BadFile::NotHomework)?;
    let steps = match (file[FORMAT_FIELD].as_u64(), file["steps"].as_array()) {
        (Some(1), Some(steps)) if steps.len() > STEPS_MAX => return Err(BadFile::TooLarge),
        (Some(1), Some(steps)) => steps,
        (Some(2..), _) => return Err(BadFile::NewerFormat),
        _ => return Err(BadFile::NotHomework),
    };
    let solved = |step: &Value| {
        let name = step["step"].as_str().filter(|name| !name.is_empty() && !name.contains('/'))?;
        let step_key = format!("{}/{name}", step["lesson"].as_str()?);
        // Reject control characters: line breaks and tabs are delimiters in the browser's storage.
        let is_valid = step_key.len() <= STEP_KEY_BYTES_MAX && !step_key.contains(char::is_control);
        is_valid.then(|| SolvedStep::new(&step_key, step["link"].as_str().unwrap_or_default()))
    };
    let steps: Option<Vec<_>> = steps.iter().map(solved).collect();
    let mut record = Vec::new();
    merge(&mut record, steps.ok_or(BadFile::Corrupt)?);
    Ok(record)
}

/// Reads a progress file as a submission for the grading table. It contains neither a student's
/// name nor a release hash.
pub fn parse_as_submission(name: &str, file: &str) -> Result<Submission, BadFile> {
    let task = |SolvedStep { step_key, run }| {
        let answer = (!run.is_empty()).then(|| StudentAnswer::Run(format!("#run={run}")));
        (step_key, TaskWork { solved: true, answer, ..TaskWork::default() })
    };
    let tasks = from_file(file)?.into_iter().map(task).collect();
    Ok(Submission { name: name.to_owned(), homework: None, tasks })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_round_trips_through_a_file() {
        let record = [
            SolvedStep::new("keys/first-key", "https://a.example/#run=q1-_&lesson=keys"),
            SolvedStep::new("https://b.example/c.md?d&e/one", "#run=q2"),
            SolvedStep::new("/two", ""),
        ];
        assert_eq!(from_file(&to_file(&record, "https://a.example/")).unwrap(), record);
        assert_eq!(
            record[1].link().unwrap(),
            "#run=q2&lesson=https://b.example/c.md?d%26e&step=one"
        );
    }

    #[test]
    fn only_the_run_of_a_link_is_kept() {
        let link = |link: &str| SolvedStep::new("keys/a", link).link();
        assert_eq!(link("javascript:f()#run=q1&x").unwrap(), "#run=q1&lesson=keys&step=a");
        assert_eq!(link("https://a.example/"), None);
        assert_eq!(link("#run=\"><b>"), None);
        assert_eq!(link(&format!("#run={}", "q".repeat(RUN_BYTES_MAX + 1))), None);
    }

    #[test]
    fn an_invalid_file_is_rejected_with_a_reason() {
        let with =
            |steps: &str| from_file(&format!(r#"{{"{FORMAT_FIELD}": 1, "steps": [{steps}]}}"#));
        assert_eq!(from_file("[1"), Err(BadFile::NotHomework));
        assert_eq!(from_file("[]"), Err(BadFile::NotHomework));
        assert_eq!(from_file(r#"{"coracle_progress": 2}"#), Err(BadFile::NewerFormat));
        assert_eq!(with("7"), Err(BadFile::Corrupt));
        assert_eq!(with(r#"{"lesson": "a\nb", "step": "c"}"#), Err(BadFile::Corrupt));
        assert_eq!(with(&["7"; STEPS_MAX + 1].join(",")), Err(BadFile::TooLarge));
    }
}
