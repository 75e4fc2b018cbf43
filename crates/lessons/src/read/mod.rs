//! Converts Markdown to a [`Lesson`], or to a list of mistakes with their lines and corrections.
//!
//! | module | holds |
//! |---|---|
//! | this file | the structure of a lesson: front matter, introduction, steps |
//! | [`text`] | CommonMark as a tree with few kinds of nodes |
//! | [`options`] | the YAML of front matter and blocks |
//! | [`yaml_cost`] | limits for the nesting and the aliases of YAML |
//! | [`task`] | the block `coracle` |
//! | [`challenge`] | the moves of a challenge |
//! | [`exercise`] | programming exercises |
//! | [`script`] | instructions |
//! | [`condition`] | conditions |
//! | [`mod@question`] | a question, whose body has the format of a lesson |

mod challenge;
mod condition;
mod exercise;
mod options;
mod question;
mod script;
mod task;
mod text;
mod yaml_cost;

use std::fmt;

use yaml_serde::Value;

use self::options::Options;
pub use self::question::question;
pub use self::script::script;
use self::text::{Block, Place};
use crate::lesson::{Entry, Lesson, Step, Text};
use crate::sketch::Sketch;

/// The maximum size of a lesson. Lessons have only a few pages.
const LESSON_BYTES_MAX: usize = 256 * 1024;
const MINUTES_MAX: u64 = 240;
const FRONT_MATTER: &str = "a lesson begins with `---`, `title: …`, `minutes: 10`, `about: one \
                            sentence`, `---`, each on its own line";
const NAME: &str = "this heading gives no name for links: add a ```coracle block with `#| step: …`";

/// A mistake in a lesson, and its line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The first line is 1.
    pub line: usize,
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.line, self.text)
    }
}

impl Problem {
    fn new(line: usize, text: impl Into<String>) -> Problem {
        Problem { line, text: text.into() }
    }
}

/// Converts a lesson.
///
/// # Errors
/// Returns all mistakes in the order of their lines.
pub fn read(markdown: &str) -> Result<Lesson, Vec<Problem>> {
    if markdown.len() > LESSON_BYTES_MAX {
        let text = format!("a lesson may have at most {LESSON_BYTES_MAX} bytes; split it in two");
        return Err(vec![Problem::new(1, text)]);
    }
    let mut reader = Reader::default();
    for Place { line, block } in text::blocks(markdown, &mut reader.problems) {
        reader.take(line, block);
    }
    reader.finish()
}

#[derive(Default)]
struct Reader {
    lesson: Lesson,
    has_front_matter: bool,
    /// The line of the last step's heading, and whether its block `coracle` has followed.
    step: Option<(usize, bool)>,
    /// The blocks `js start` of the last step.
    codes: Vec<String>,
    problems: Vec<Problem>,
}

impl Reader {
    fn take(&mut self, line: usize, block: Block) {
        match block {
            Block::FrontMatter(yaml) => {
                self.has_front_matter = true;
                self.front_matter(line, &yaml);
            }
            Block::Title(title) => {
                self.end_step();
                self.step = Some((line, false));
                self.lesson.steps.push(Step { title, ..Step::default() });
            }
            Block::Coracle(code) => self.task(line, &code),
            Block::StartingCode(code) => self.codes.push(code),
            Block::Text(text) => self.place().push(text),
        }
    }

    /// The part of the lesson to which the next text belongs.
    fn place(&mut self) -> &mut Vec<Text> {
        match (self.lesson.steps.last_mut(), self.step) {
            (Some(step), Some((_, false))) => &mut step.text,
            (Some(step), _) => &mut step.after,
            (None, _) => &mut self.lesson.intro,
        }
    }

    fn front_matter(&mut self, line: usize, yaml: &str) {
        let mut options = match Options::read(line + 1, yaml) {
            Ok(options) => options,
            Err(problem) => return self.problems.push(problem),
        };
        let mut text = |name| options.take(name, options::text, &mut self.problems);
        self.lesson.title = text("title").unwrap_or_default();
        self.lesson.about = text("about").unwrap_or_default();
        let minutes = |value: Value| match value.as_u64() {
            Some(minutes) if (1..=MINUTES_MAX).contains(&minutes) => Ok(minutes as u32),
            _ => Err(format!("a number from 1 to {MINUTES_MAX}, for example 10")),
        };
        let minutes = options.take("minutes", minutes, &mut self.problems);
        self.lesson.minutes = minutes.unwrap_or_default();
        let part = options.take_if_there("part", options::text, &mut self.problems);
        self.lesson.part = part.unwrap_or_default();
        let takeaways = options.take_if_there("takeaways", task::texts, &mut self.problems);
        self.lesson.takeaways = takeaways.unwrap_or_default();
        let sketches = options.take_if_there("sketches", sketches, &mut self.problems);
        self.lesson.sketches = sketches.unwrap_or_default();
        options.end("title, minutes, about, part, takeaways, sketches", &mut self.problems);
    }

    fn task(&mut self, line: usize, code: &str) {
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

    /// Names the last step if it has no block, and reports what is missing in it.
    fn end_step(&mut self) {
        let (Some((line, has_task)), Some((step, earlier))) =
            (self.step, self.lesson.steps.split_last_mut())
        else {
            return;
        };
        if !has_task {
            (step.id, step.task) = (name_of(&step.title), task::without_options());
        }
        if let Some(stop) = &mut step.task.stop {
            stop.is_first |= earlier.last().is_none_or(|before| before.task.stop.is_none());
        }
        let codes = std::mem::take(&mut self.codes);
        if let Err(text) = exercise::add_code(step.task.exercise.as_mut(), &codes) {
            self.problems.push(Problem::new(line, text));
        }
        let is_read = !step.task.counts();
        let problem = match () {
            () if !has_task && step.id.is_empty() => NAME.to_owned(),
            () if !step.id.is_empty() && earlier.iter().any(|other| other.id == step.id) => {
                format!("there is another step {}: step names must be unique", step.id)
            }
            () if is_read && step.text.is_empty() && step.after.is_empty() => {
                "write the text of the step below its heading".to_owned()
            }
            () if is_read => return,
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
        if !self.has_front_matter {
            self.problems.push(Problem::new(1, FRONT_MATTER));
        } else if self.lesson.steps.is_empty() {
            self.problems
                .push(Problem::new(1, "a lesson needs at least one step: a heading `## …`"));
        }
        self.problems.sort_by_key(|problem| problem.line);
        if self.problems.is_empty() { Ok(self.lesson) } else { Err(self.problems) }
    }
}

fn sketches(value: Value) -> Result<Vec<Sketch>, String> {
    options::typed(Value::Sequence(options::list(value)))
        .map_err(|error| format!("a list such as [timer, majority, terms]; {error}"))
}

/// The name in links of a step with this heading: `Why etcd?` becomes `why-etcd`.
fn name_of(title: &str) -> String {
    let words = title.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// The list of lessons in JSON, in the given order. Each lesson has its name.
pub fn index(lessons: &[(String, Lesson)]) -> String {
    let entries: Vec<Entry> = lessons.iter().map(|(id, it)| Entry::of(id, it)).collect();
    json(&entries)
}

/// Encodes a lesson, or a part of one, as JSON.
pub fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("a lesson holds nothing that JSON does not")
}

/// Converts a lesson, and returns it or its mistakes in JSON, for the page.
pub fn answer(markdown: &str) -> String {
    #[derive(serde::Serialize)]
    #[serde(rename_all = "snake_case")]
    enum Answer {
        Lesson(Lesson),
        Problems(Vec<String>),
    }
    json(&match read(markdown) {
        Ok(lesson) => Answer::Lesson(lesson),
        Err(problems) => Answer::Problems(problems.iter().map(ToString::to_string).collect()),
    })
}

#[cfg(test)]
mod tests;
