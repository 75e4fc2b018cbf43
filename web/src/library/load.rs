//! Routes, lesson URLs, and loading lessons.

use std::cell::RefCell;

use coracle_lessons::Lesson;
use coracle_lessons::lesson::Entry;
use coracle_lessons::play::recording::{Recording, can_be_recorded};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::dom;
use crate::strings::classroom as text;

/// The directories of lessons and scenarios, in the site's language.
const LESSONS_DIR: &str = "lessons/en";
pub(crate) const SCENARIOS_DIR: &str = "scenarios/en";
/// The session storage key for the Markdown of the lesson file that this tab opened last.
const OPENED_FILE_KEY: &str = "coracle-lesson-file";

thread_local! {
    /// Also held in memory, because session storage may be blocked or full.
    static OPENED_FILE: RefCell<Option<String>> =
        RefCell::new(dom::stored_in_session(OPENED_FILE_KEY));
}

/// The view that the URL selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Laboratory,
    Tour,
    Course,
    Teach,
    Comparison,
    Server,
    Lesson {
        /// The name of a built-in lesson, or the URL of an external one. Empty for a lesson from a
        /// file.
        name: String,
        /// The step's ID, or empty for the first step.
        step: String,
    },
}

impl Route {
    pub(crate) fn current() -> Route {
        match Route::parse(dom::url::fragment().trim_start_matches('#')) {
            Route::Lesson { name, step } => Route::Lesson { name: dom::url::decode(&name), step },
            // An embedded page shows only the cluster, unless its URL selects a lesson.
            Route::Tour | Route::Course | Route::Teach | Route::Server if dom::is_embedded() => {
                Route::Laboratory
            }
            Route::Tour if dom::is_projector_mode() => Route::Laboratory,
            route => route,
        }
    }

    /// Parses a URL fragment without its `#`.
    fn parse(address: &str) -> Route {
        let value = |name: &str| {
            let parts = address.split('&').filter_map(|part| part.split_once('='));
            parts.filter(|(found, _)| *found == name).map(|(_, value)| value.to_owned()).next()
        };
        match (value("lesson"), address) {
            // A link cannot contain a lesson file, so open its run in the laboratory.
            (Some(name), _) if name.is_empty() && value("run").is_some() => Route::Laboratory,
            (Some(name), _) => Route::Lesson { name, step: value("step").unwrap_or_default() },
            (None, "laboratory") => Route::Laboratory,
            (None, "course") => Route::Course,
            (None, "teach") => Route::Teach,
            (None, "compare") => Route::Comparison,
            (None, "server") => Route::Server,
            // A link to a run or to a scenario.
            (None, address) if address.starts_with("run=") => Route::Laboratory,
            (None, address) if address.starts_with("scenario=") => Route::Laboratory,
            (None, _) => Route::Tour,
        }
    }
}

/// The URL fragment of a step.
pub fn link(lesson: &str, step: &str) -> String {
    // A lesson's URL can contain the characters that delimit the fragment's parts.
    let escaped = |text: &str| text.replace('%', "%25").replace('&', "%26").replace('#', "%23");
    format!("#lesson={}&step={}", escaped(lesson), escaped(step))
}

/// Whether a lesson comes from a file or a URL rather than from this site.
pub fn is_external(name: &str) -> bool {
    name.is_empty() || name.contains("://")
}

/// Resolves the URL of an image in a lesson. A relative URL works only if the lesson was itself
/// opened by URL.
pub(crate) fn image_url(lesson: &str, address: &str) -> Option<String> {
    match address.contains(':') {
        true => Some(address.to_owned()),
        false => dom::url::resolve(address, lesson),
    }
}

/// Fetches JSON that the site's build has generated: the lesson or story `name`, or `index`.
pub(crate) async fn fetch_json<T: DeserializeOwned>(from: &str, name: &str) -> Result<T, String> {
    let file = dom::fetch(&format!("{from}/{name}.json")).await?;
    serde_json::from_str(&file).map_err(|_| text::VERSION_MISMATCH.to_owned())
}

pub async fn course() -> Result<Vec<Entry>, String> {
    fetch_json(LESSONS_DIR, "index").await
}

/// Loads a built-in lesson by name, an external one by URL, or the opened file for an empty name.
/// On failure, returns the list of errors.
pub async fn lesson(name: &str) -> Result<Lesson, Vec<String>> {
    let markdown = match name {
        "" => OPENED_FILE.with_borrow(Clone::clone).ok_or_else(|| text::FILE_NOT_IN_LINK.into()),
        url if is_external(url) => dom::fetch(url).await,
        name => return fetch_json(LESSONS_DIR, name).await.map_err(|reason| vec![reason]),
    };
    parse_markdown(&markdown.map_err(|reason| vec![reason])?).await
}

/// Makes a file this tab's lesson with the empty name. An invalid file changes nothing.
pub(crate) async fn open_file(markdown: String) -> Result<Lesson, Vec<String>> {
    let lesson = parse_markdown(&markdown).await?;
    dom::store_in_session(OPENED_FILE_KEY, Some(&markdown));
    OPENED_FILE.set(Some(markdown));
    Ok(lesson)
}

/// Loads the recording of a built-in story. A story without a recording runs on live nodes.
pub(crate) async fn recording(name: &str, lesson: &Lesson) -> Option<Recording> {
    if is_external(name) || !can_be_recorded(lesson) {
        return None;
    }
    Recording::decode(&dom::fetch(&format!("recordings/{name}.txt")).await.ok()?, lesson)
}

/// The result of the Markdown converter.
#[derive(Deserialize)]
enum ParseResult {
    #[serde(rename = "lesson")]
    Lesson(Lesson),
    #[serde(rename = "problems")]
    Problems(Vec<String>),
}

/// Parses a lesson from Markdown.
async fn parse_markdown(markdown: &str) -> Result<Lesson, Vec<String>> {
    let result = dom::read_lesson(markdown).await.map_err(|reason| vec![reason])?;
    match serde_json::from_str(&result) {
        Ok(ParseResult::Lesson(lesson)) => Ok(lesson),
        Ok(ParseResult::Problems(problems)) => Err(problems),
        Err(_) => Err(vec![text::VERSION_MISMATCH.to_owned()]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fragments_are_parsed_into_routes() {
        let lesson =
            |name: &str, step: &str| Route::Lesson { name: name.to_owned(), step: step.to_owned() };
        assert_eq!(Route::parse(""), Route::Tour);
        assert_eq!(Route::parse("course"), Route::Course);
        assert_eq!(Route::parse("run=q1Y&lesson=reads&step=a"), lesson("reads", "a"));
        assert_eq!(Route::parse("laboratory"), Route::Laboratory);
        assert_eq!(Route::parse("compare"), Route::Comparison);
        assert_eq!(Route::parse("server"), Route::Server);
        assert_eq!(Route::parse("run=q1YqS8w"), Route::Laboratory);
        assert_eq!(Route::parse("scenario=lease"), Route::Laboratory);
        assert_eq!(Route::parse("lesson=reads&step=stale-read"), lesson("reads", "stale-read"));
        assert_eq!(
            Route::parse("lesson=https://a.example/b.md"),
            lesson("https://a.example/b.md", "")
        );
    }
}
