//! The addresses of lessons, and their loading.

use coracle_lessons::Lesson;
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::recording::{Recording, can_be_recorded};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::dom;
use crate::words::classroom as text;

/// The directories of lessons and stories, in the language of the page.
const COURSE: &str = "lessons/en";
pub(crate) const SCENARIOS: &str = "scenarios/en";

/// The part of the page that the address selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Laboratory,
    Tour,
    Course,
    Teach,
    Comparison,
    Server,
    Lesson {
        /// The name of a lesson of this site, or the address of another one. It is empty for a
        /// lesson from a file.
        name: String,
        /// If it is empty, the first step.
        step: String,
    },
}

impl Place {
    pub(crate) fn now() -> Place {
        match Place::of(dom::address::fragment().trim_start_matches('#')) {
            Place::Lesson { name, step } => {
                Place::Lesson { name: dom::address::decode(&name), step }
            }
            // A frame shows only the cluster, unless its address selects a lesson.
            Place::Tour | Place::Course | Place::Teach | Place::Server if dom::is_embedded() => {
                Place::Laboratory
            }
            Place::Tour if dom::is_projected() => Place::Laboratory,
            place => place,
        }
    }

    /// Parses an address without its `#`.
    fn of(address: &str) -> Place {
        let value = |name: &str| {
            let parts = address.split('&').filter_map(|part| part.split_once('='));
            parts.filter(|(found, _)| *found == name).map(|(_, value)| value.to_owned()).next()
        };
        match (value("lesson"), address) {
            // The file of a lesson is not a part of a link.
            (Some(name), _) if name.is_empty() && value("run").is_some() => Place::Laboratory,
            (Some(name), _) => Place::Lesson { name, step: value("step").unwrap_or_default() },
            (None, "laboratory") => Place::Laboratory,
            (None, "course") => Place::Course,
            (None, "teach") => Place::Teach,
            (None, "compare") => Place::Comparison,
            (None, "server") => Place::Server,
            // A link to a moment of a run, or to a scenario.
            (None, address) if address.starts_with("run=") => Place::Laboratory,
            (None, address) if address.starts_with("scenario=") => Place::Laboratory,
            (None, _) => Place::Tour,
        }
    }
}

/// The address of a step.
pub fn link(lesson: &str, step: &str) -> String {
    // The address of a lesson can contain the signs that separate the parts of a link.
    let escaped = |text: &str| text.replace('%', "%25").replace('&', "%26").replace('#', "%23");
    format!("#lesson={}&step={}", escaped(lesson), escaped(step))
}

/// Whether a lesson comes from a file or an address, and not from this site.
pub fn is_foreign(name: &str) -> bool {
    name.is_empty() || name.contains("://")
}

/// The address of an image in a lesson. A relative one needs a lesson that has an address itself.
pub(crate) fn image(lesson: &str, address: &str) -> Option<String> {
    match address.contains(':') {
        true => Some(address.to_owned()),
        false => dom::address::resolve(address, lesson),
    }
}

/// Loads a file that the site's build has converted: the lesson or story `name`, or `index`.
pub(crate) async fn published<T: DeserializeOwned>(from: &str, name: &str) -> Result<T, String> {
    let file = dom::fetch(&format!("{from}/{name}.json")).await?;
    serde_json::from_str(&file).map_err(|_| text::OTHER_BUILD.to_owned())
}

pub async fn course() -> Result<Vec<Entry>, String> {
    published(COURSE, "index").await
}

/// Loads a lesson of this site by its name, or another one by its address. An error is a list of
/// mistakes.
pub async fn lesson(name: &str) -> Result<Lesson, Vec<String>> {
    match name.contains("://") {
        true => read(&dom::fetch(name).await.map_err(|reason| vec![reason])?).await,
        false => published(COURSE, name).await.map_err(|reason| vec![reason]),
    }
}

/// The recording of a story of this site. Without one, the nodes play the story.
pub(crate) async fn recording(name: &str, lesson: &Lesson) -> Option<Recording> {
    if is_foreign(name) || !can_be_recorded(lesson) {
        return None;
    }
    Recording::read(&dom::fetch(&format!("recordings/{name}.txt")).await.ok()?, lesson)
}

/// The result of the program that converts Markdown.
#[derive(Deserialize)]
enum Answer {
    #[serde(rename = "lesson")]
    Lesson(Lesson),
    #[serde(rename = "problems")]
    Problems(Vec<String>),
}

/// Converts a lesson in Markdown.
pub(crate) async fn read(markdown: &str) -> Result<Lesson, Vec<String>> {
    let answer = dom::read_lesson(markdown).await.map_err(|reason| vec![reason])?;
    match serde_json::from_str(&answer) {
        Ok(Answer::Lesson(lesson)) => Ok(lesson),
        Ok(Answer::Problems(problems)) => Err(problems),
        Err(_) => Err(vec![text::OTHER_BUILD.to_owned()]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_lead_to_lessons() {
        let lesson =
            |name: &str, step: &str| Place::Lesson { name: name.to_owned(), step: step.to_owned() };
        assert_eq!(Place::of(""), Place::Tour);
        assert_eq!(Place::of("course"), Place::Course);
        assert_eq!(Place::of("run=q1Y&lesson=reads&step=a"), lesson("reads", "a"));
        assert_eq!(Place::of("laboratory"), Place::Laboratory);
        assert_eq!(Place::of("compare"), Place::Comparison);
        assert_eq!(Place::of("server"), Place::Server);
        assert_eq!(Place::of("run=q1YqS8w"), Place::Laboratory);
        assert_eq!(Place::of("scenario=lease"), Place::Laboratory);
        assert_eq!(Place::of("lesson=reads&step=stale-read"), lesson("reads", "stale-read"));
        assert_eq!(
            Place::of("lesson=https://a.example/b.md"),
            lesson("https://a.example/b.md", "")
        );
    }
}
