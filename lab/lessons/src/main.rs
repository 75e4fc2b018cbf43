//! Converts lessons from Markdown to JSON. The native program is part of the site's build: it
//! converts a directory of lessons and generates the question pages. The WebAssembly build converts
//! lessons from other sites in the browser.

#[cfg(not(target_arch = "wasm32"))]
mod manifest;
#[cfg(not(target_arch = "wasm32"))]
mod pages;

#[cfg(not(target_arch = "wasm32"))]
mod build {
    use std::path::{Path, PathBuf};
    use std::{env, fs};

    use coracle_lessons::lesson::lesson_id;
    use coracle_lessons::read::{index_to_json, json, read};

    use crate::manifest::manifest;

    const USAGE: &str = "usage: coracle-lessons FROM TO, or \
                         coracle-lessons questions FROM COURSE_INDEX TO [SITE_URL]";

    pub(crate) fn main() -> Result<(), String> {
        let arguments: Vec<String> = env::args().skip(1).collect();
        match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [from, to] => convert(from, to),
            ["questions", from, course, to, url @ ..] if url.len() <= 1 => {
                let [from, course, to] = [*from, *course, *to].map(Path::new);
                crate::pages::write(from, course, to, url.first().copied())
            }
            _ => Err(USAGE.to_owned()),
        }
    }

    /// Converts the lessons in `from`, which has one subdirectory per language. The error lists
    /// every problem found.
    fn convert(from: &str, to: &str) -> Result<(), String> {
        let mut problems = Vec::new();
        for language in sorted_entries(Path::new(from))? {
            let name = language.file_name().unwrap_or_default();
            convert_language(&language, &Path::new(to).join(name), &mut problems)?;
        }
        if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
    }

    pub(crate) fn sorted_entries(directory: &Path) -> Result<Vec<PathBuf>, String> {
        let entries =
            fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let mut sorted_entries: Vec<PathBuf> =
            entries.flatten().map(|entry| entry.path()).collect();
        sorted_entries.sort();
        Ok(sorted_entries)
    }

    fn convert_language(from: &Path, to: &Path, problems: &mut Vec<String>) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", to.display());
        fs::create_dir_all(to).map_err(failed)?;
        let mut lessons = Vec::new();
        for file in sorted_entries(from)? {
            let shown = file.display();
            let markdown =
                fs::read_to_string(&file).map_err(|error| format!("{shown}: {error}"))?;
            match read(&markdown) {
                Ok(lesson) => {
                    let name = file.file_stem().unwrap_or_default().to_string_lossy();
                    lessons.push((lesson_id(&name).to_owned(), lesson));
                }
                Err(found) => problems.extend(found.iter().map(|it| format!("{shown}:{it}"))),
            }
        }
        for (name, lesson) in &lessons {
            fs::write(to.join(format!("{name}.json")), json(lesson)).map_err(failed)?;
        }
        // The SCORM player (www/scorm.js) is only available in English.
        if to.ends_with("en") {
            fs::write(to.join("imsmanifest.xml"), manifest(&lessons)).map_err(failed)?;
        }
        fs::write(to.join("index.json"), index_to_json(&lessons)).map_err(failed)
    }
}

#[cfg(not(target_arch = "wasm32"))]
fn main() -> std::process::ExitCode {
    match build::main() {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(problems) => {
            eprintln!("{problems}");
            std::process::ExitCode::FAILURE
        }
    }
}

#[cfg(target_arch = "wasm32")]
fn main() {}

/// Converts a lesson. Returns `{"lesson": …}` or `{"problems": ["3: …"]}`.
#[cfg(target_arch = "wasm32")]
#[wasm_bindgen::prelude::wasm_bindgen]
pub fn read(markdown: &str) -> String {
    coracle_lessons::read::read_to_json(markdown)
}
