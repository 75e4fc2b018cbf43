//! Parses Markdown into a [`Lesson`], or into a list of errors with line numbers and suggested
//! fixes.
//!
//! | module | holds |
//! |---|---|
//! | this file | the structure of a lesson: front matter, introduction, steps |
//! | [`text`] | CommonMark as a tree with few kinds of nodes |
//! | [`options`] | the options of front matter and blocks |
//! | [`yaml`] | YAML whose scalars keep their spelling |
//! | [`yaml_cost`] | limits for the nesting and the aliases of YAML |
//! | [`task`] | the `coracle` block |
//! | [`challenge`] | the moves of a challenge |
//! | [`exercise`] | programming exercises |
//! | [`script`] | instructions |
//! | [`condition`] | conditions |
//! | [`format_1`] | the migration of lessons in the first format |
//! | [`mod@question`] | a question, whose body has the format of a lesson |

mod challenge;
mod condition;
mod exercise;
mod format_1;
mod options;
mod question;
mod script;
mod task;
mod text;
mod yaml;
mod yaml_cost;

use std::fmt;

use yaml_serde::Value;

use self::options::Options;
pub use self::question::question;
pub use self::script::parse_script;
use self::text::{Block, LocatedBlock};
use crate::lesson::{Entry, Lesson, Step, Text, plain_text};
use crate::sketch::Sketch;

/// The maximum size of a lesson. Lessons have only a few pages.
const LESSON_BYTES_MAX: usize = 256 * 1024;
/// The newest format of lesson files. A file without `format` has format 1.
const FORMAT: u64 = 2;
const MINUTES_MAX: u64 = 240;
const MISSING_FRONT_MATTER: &str = "a lesson begins with `---`, `title: …`, `minutes: 10`, `about: \
                            one sentence`, `---`, each on its own line";
/// Front matter that other Markdown tools use. The site does not show it.
const IGNORED_OPTIONS: [&str; 7] =
    ["author", "authors", "date", "keywords", "lang", "license", "tags"];
const MISSING_STEP_ID: &str =
    "this heading gives no name for links: add a ```coracle block with `#| step: …`";

/// An error in a lesson, with its line number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The line number, counted from 1.
    pub line: usize,
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.line, self.message)
    }
}

impl Problem {
    fn new(line: usize, text: impl Into<String>) -> Problem {
        Problem { line, message: text.into() }
    }
}

/// Parses a lesson.
///
/// # Errors
/// Returns all errors, sorted by line.
pub fn read(markdown: &str) -> Result<Lesson, Vec<Problem>> {
    if markdown.len() > LESSON_BYTES_MAX {
        let text = format!("a lesson may have at most {LESSON_BYTES_MAX} bytes; split it in two");
        return Err(vec![Problem::new(1, text)]);
    }
    let mut parser = LessonParser::default();
    for LocatedBlock { line, block } in text::parse_blocks(markdown, &mut parser.problems) {
        parser.push_block(line, block);
    }
    parser.finish()
}

#[derive(Default)]
struct LessonParser {
    lesson: Lesson,
    has_front_matter: bool,
    /// The line of front matter without a `title`, until a `# Title` supplies one.
    missing_title: Option<usize>,
    format: Option<u64>,
    /// The line of the current step's heading, and whether its `coracle` block has been read.
    step: Option<(usize, bool)>,
    /// The `js start` blocks of the current step.
    starter_code: Vec<String>,
    problems: Vec<Problem>,
}

impl LessonParser {
    fn push_block(&mut self, line: usize, block: Block) {
        match block {
            Block::FrontMatter(yaml) => {
                self.has_front_matter = true;
                self.parse_front_matter(line, &yaml);
            }
            Block::Title(title) => self.push_title(line, title),
            Block::StepHeading(title) => {
                self.end_step();
                self.step = Some((line, false));
                self.lesson.steps.push(Step { title, ..Step::default() });
            }
            Block::Coracle(code) => self.parse_task(line, &code),
            Block::StarterCode(code) => self.starter_code.push(code),
            Block::Text(text) => self.current_text().push(text),
        }
    }

    /// Handles a `# Title`, which supplies the front matter's title, repeats it, or is a subtitle.
    fn push_title(&mut self, line: usize, title: Vec<Text>) {
        let words = plain_text(&title).trim().to_owned();
        if self.step.is_some() || words.is_empty() {
            self.problems.push(Problem::new(line, text::HEADING_USAGE));
        } else if self.missing_title.take().is_some() {
            self.lesson.title = words;
        } else if !words.eq_ignore_ascii_case(&self.lesson.title.replace('`', "")) {
            self.lesson.intro.push(Text::Element("h4".to_owned(), title));
        }
    }

    /// The part of the lesson to which the next text belongs.
    fn current_text(&mut self) -> &mut Vec<Text> {
        match (self.lesson.steps.last_mut(), self.step) {
            (Some(step), Some((_, false))) => &mut step.text,
            (Some(step), _) => &mut step.after,
            (None, _) => &mut self.lesson.intro,
        }
    }

    fn parse_front_matter(&mut self, line: usize, yaml: &str) {
        let mut options = match Options::read(line + 1, yaml) {
            Ok(options) => options,
            Err(problem) => return self.problems.push(problem),
        };
        options.ignore(&IGNORED_OPTIONS);
        self.missing_title = (!options.has("title")).then_some(line + 1);
        let title = options.take_optional("title", options::parse_string, &mut self.problems);
        self.lesson.title = title.unwrap_or_default();
        let about = options.take("about", options::parse_string, &mut self.problems);
        self.lesson.about = about.unwrap_or_default();
        let minutes = |value: Value| match value.as_u64() {
            Some(minutes) if (1..=MINUTES_MAX).contains(&minutes) => Ok(minutes as u32),
            _ => Err(format!("a number from 1 to {MINUTES_MAX}, for example 10")),
        };
        let minutes = options.take("minutes", minutes, &mut self.problems);
        self.lesson.minutes = minutes.unwrap_or_default();
        let part = options.take_optional("part", options::parse_string, &mut self.problems);
        self.lesson.part = part.unwrap_or_default();
        let takeaways =
            options.take_optional("takeaways", task::parse_inline_texts, &mut self.problems);
        self.lesson.takeaways = takeaways.unwrap_or_default();
        let sketches = options.take_optional("sketches", parse_sketches, &mut self.problems);
        self.lesson.sketches = sketches.unwrap_or_default();
        let format = |value: Value| {
            let known = value.as_u64().filter(|format| (1..=FORMAT).contains(format));
            known.ok_or_else(|| format!("1 or {FORMAT}; a higher one needs a newer Coracle"))
        };
        self.format = options.take_optional("format", format, &mut self.problems);
        let known = "title, minutes, about, format, part, takeaways, sketches, author";
        options.reject_unknown(known, &mut self.problems);
    }

    fn parse_task(&mut self, line: usize, code: &str) {
        let (Some(step), Some((_, has_task))) = (self.lesson.steps.last_mut(), &mut self.step)
        else {
            let text = "a `coracle` block belongs to a step: put a heading `## …` before it";
            return self.problems.push(Problem::new(line, text));
        };
        if std::mem::replace(has_task, true) {
            let text =
                "a step has only one `coracle` block: put a heading `## …` before the next one";
            return self.problems.push(Problem::new(line, text));
        }
        if let Some((id, task)) = task::read(line + 1, code, &mut self.problems) {
            (step.id, step.task) = (id, task);
        }
    }

    /// Finishes the current step: derives its ID from the heading if it has no block, and reports
    /// any missing parts.
    fn end_step(&mut self) {
        let (Some((line, has_task)), Some((step, earlier))) =
            (self.step, self.lesson.steps.split_last_mut())
        else {
            return;
        };
        if !has_task {
            (step.id, step.task) = (slugify(&step.title), task::default_task());
        }
        if self.format.unwrap_or(1) == 1 {
            format_1::migrate(step);
        }
        if let Some(stop) = &mut step.task.stop {
            stop.is_first |= earlier.last().is_none_or(|before| before.task.stop.is_none());
        }
        let codes = std::mem::take(&mut self.starter_code);
        if let Err(text) = exercise::set_starter_code(step.task.exercise.as_mut(), &codes) {
            self.problems.push(Problem::new(line, text));
        }
        let is_reading_step = !step.task.is_solvable();
        let problem = match () {
            () if !has_task && step.id.is_empty() => MISSING_STEP_ID.to_owned(),
            () if !step.id.is_empty() && earlier.iter().any(|other| other.id == step.id) => {
                format!("there is another step {}: step names must be unique", step.id)
            }
            () if is_reading_step && step.text.is_empty() && step.after.is_empty() => {
                "write the text of the step below its heading".to_owned()
            }
            () if is_reading_step => return,
            () if step.text.is_empty() => "ask something between the heading and the block".into(),
            () if step.after.is_empty() => {
                "after the block, explain what the learner has seen".into()
            }
            () => return,
        };
        self.problems.push(Problem::new(line, problem));
    }

    fn finish(mut self) -> Result<Lesson, Vec<Problem>> {
        self.end_step();
        self.problems.extend(self.missing_title.map(|it| Problem::new(it, "`title` is missing")));
        if !self.has_front_matter {
            self.problems.push(Problem::new(1, MISSING_FRONT_MATTER));
        } else if self.lesson.steps.is_empty() {
            self.problems
                .push(Problem::new(1, "a lesson needs at least one step: a heading `## …`"));
        }
        self.problems.sort_by_key(|problem| problem.line);
        if self.problems.is_empty() { Ok(self.lesson) } else { Err(self.problems) }
    }
}

fn parse_sketches(value: Value) -> Result<Vec<Sketch>, String> {
    options::deserialize(Value::Sequence(options::into_list(value)))
        .map_err(|error| format!("a list such as [timer, majority, terms]; {error}"))
}

/// Derives a step's ID from its heading: `Why etcd?` becomes `why-etcd`.
fn slugify(title: &str) -> String {
    let words = title.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// Serializes the lesson index as JSON, in the given order. Each lesson is given with its ID.
pub fn index_to_json(lessons: &[(String, Lesson)]) -> String {
    let entries: Vec<Entry> = lessons.iter().map(|(id, it)| Entry::new(id, it)).collect();
    json(&entries)
}

/// Encodes a lesson, or a part of one, as JSON.
pub fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("a lesson holds nothing that JSON does not")
}

/// Parses a lesson, and returns either the lesson or its errors as JSON for the web UI.
pub fn read_to_json(markdown: &str) -> String {
    #[derive(serde::Serialize)]
    #[serde(rename_all = "snake_case")]
    enum ParseResult {
        Lesson(Lesson),
        Problems(Vec<String>),
    }
    json(&match read(markdown) {
        Ok(lesson) => ParseResult::Lesson(lesson),
        Err(problems) => ParseResult::Problems(problems.iter().map(ToString::to_string).collect()),
    })
}

#[cfg(test)]
mod spelling_tests;
#[cfg(test)]
mod tests;
