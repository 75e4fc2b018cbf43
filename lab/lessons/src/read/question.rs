//! Parses Markdown into a [`Question`]. The body has the format of a lesson: steps with `play` form
//! the story, and the remaining steps form the explanation.

use yaml_serde::Value;

use super::options::{self, Options};
use super::text::{self, Block, LocatedBlock};
use super::{FORMAT, LessonParser, Problem};
use crate::lesson::{Lesson, Step};
use crate::question::{Question, Section};

const KNOWN_OPTIONS: &str = "title, answer, topic, keywords, lesson, related, still, moment";

/// Parses a question.
///
/// # Errors
/// Returns the errors in the body, or else those in the front matter.
pub fn question(markdown: &str) -> Result<Question, Vec<Problem>> {
    let mut reader =
        LessonParser { has_front_matter: true, format: Some(FORMAT), ..LessonParser::default() };
    let mut front_matter = String::new();
    for LocatedBlock { line, block } in text::parse_blocks(markdown, &mut reader.problems) {
        match block {
            Block::FrontMatter(yaml) => front_matter = yaml,
            block => reader.push_block(line, block),
        }
    }
    let body = reader.finish()?;
    let options = Options::read(2, &front_matter).map_err(|problem| vec![problem])?;
    let mut problems = Vec::new();
    if body.intro.is_empty() {
        problems.push(Problem::new(1, "answer the question in a paragraph before the first step"));
    }
    build_question(options, body, &mut problems).filter(|_| problems.is_empty()).ok_or(problems)
}

fn build_question(
    mut options: Options,
    body: Lesson,
    problems: &mut Vec<Problem>,
) -> Option<Question> {
    let (steps, sections): (Vec<Step>, Vec<Step>) =
        body.steps.into_iter().partition(|step| step.task.stop.is_some());
    let line = |value: Value| text::parse_inline(&options::parse_string(value)?);
    let position = |value: Value| {
        let name = options::parse_string(value)?;
        let found = steps.iter().position(|step| step.id == name);
        found.ok_or_else(|| "the name of a step with `play`".to_owned())
    };
    let title = options.take("title", options::parse_string, problems);
    let answer = options.take("answer", line, problems);
    let topic = options.take("topic", options::deserialize, problems);
    let keywords = options.take("keywords", options::parse_string, problems);
    let lesson = options.take("lesson", options::parse_string, problems);
    let related = options.take("related", options::deserialize, problems);
    let decisive = options.take("still", position, problems);
    let moment = options.take("moment", line, problems);
    options.reject_unknown(KNOWN_OPTIONS, problems);
    let section = |step: Step| Section { title: step.title, text: step.text };
    Some(Question {
        story: Lesson { title: title.clone()?, steps, ..Lesson::default() },
        title: title?,
        answer: answer?,
        topic: topic?,
        keywords: keywords?,
        lesson: lesson?,
        related: related?,
        lead_paragraph: body.intro,
        still_step_index: decisive?,
        caption: moment?,
        sections: sections.into_iter().map(section).collect(),
    })
}
