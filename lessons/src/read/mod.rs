//! Converts Markdown to a [`Lesson`], or to a list of mistakes with their lines and corrections.
//!
//! | module | holds |
//! |---|---|
//! | this file | the structure of a lesson: front matter, introduction, steps |
//! | [`text`] | CommonMark as a tree with few kinds of nodes |
//! | [`options`] | the YAML of front matter and blocks |
//! | [`task`] | the block `coracle` |
//! | [`script`] | instructions |
//! | [`condition`] | conditions |

mod condition;
mod options;
mod script;
mod task;
mod text;

use std::fmt;

use serde_yaml_ng::Value;

use self::options::Options;
pub use self::script::script;
use self::text::{Block, Place};
use crate::lesson::{Entry, Lesson, Step, Text};

/// The maximum size of a lesson. Lessons have only a few pages.
const LESSON_BYTES_MAX: usize = 256 * 1024;
const MINUTES_MAX: u64 = 240;
const FRONT_MATTER: &str = "a lesson begins with `---`, `title: …`, `minutes: 10`, `about: one \
                            sentence`, `---`, each on a line of its own";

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
        let text = format!("a lesson may have {LESSON_BYTES_MAX} bytes; make two of it");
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
        options.end("title, minutes, about, part", &mut self.problems);
    }

    fn task(&mut self, line: usize, code: &str) {
        let (Some(step), Some((_, has_task))) = (self.lesson.steps.last_mut(), &mut self.step)
        else {
            let text = "a block `coracle` belongs to a step: put a heading `## …` before it";
            return self.problems.push(Problem::new(line, text));
        };
        if std::mem::replace(has_task, true) {
            let text = "a step has one block `coracle`: put a heading `## …` before the next one";
            return self.problems.push(Problem::new(line, text));
        }
        if let Some((id, task)) = task::read(line + 1, code, &mut self.problems) {
            (step.id, step.task) = (id, task);
        }
        let id = &self.lesson.steps[self.lesson.steps.len() - 1].id;
        let same = self.lesson.steps.iter().filter(|step| !id.is_empty() && step.id == *id);
        if same.count() > 1 {
            let text = format!("there is another step {id}: links need a name for each");
            self.problems.push(Problem::new(line, text));
        }
    }

    /// Reports what is missing in the last step.
    fn end_step(&mut self) {
        let (Some((line, has_task)), Some(step)) = (self.step, self.lesson.steps.last()) else {
            return;
        };
        let lacking = match () {
            () if !has_task => "a step has a block ```coracle with `#| step:`, `#| goal:` …",
            () if step.text.is_empty() => "ask something between the heading and the block",
            () if step.after.is_empty() => "say behind the block what the learner has seen",
            () => return,
        };
        self.problems.push(Problem::new(line, lacking));
    }

    fn finish(mut self) -> Result<Lesson, Vec<Problem>> {
        self.end_step();
        if !self.has_front_matter {
            self.problems.push(Problem::new(1, FRONT_MATTER));
        } else if self.lesson.steps.is_empty() {
            self.problems.push(Problem::new(1, "a lesson has a step at least: a heading `## …`"));
        }
        self.problems.sort_by_key(|problem| problem.line);
        if self.problems.is_empty() { Ok(self.lesson) } else { Err(self.problems) }
    }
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
