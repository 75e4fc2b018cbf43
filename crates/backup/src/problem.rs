//! Something that is wrong with the files of a backup.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The file that it concerns, if it is about one.
    file: Option<String>,
    is_missing: bool,
    /// The whole sentence for the operator.
    text: String,
}

impl Problem {
    pub fn missing(file: &str) -> Problem {
        Problem { is_missing: true, ..Problem::of_file(file, "is missing") }
    }

    /// `fault` continues a sentence that begins with the file's name.
    pub fn of_file(file: &str, fault: &str) -> Problem {
        Problem { file: Some(file.to_owned()), is_missing: false, text: format!("{file} {fault}") }
    }

    pub(crate) fn of_history(text: String) -> Problem {
        Problem { file: None, is_missing: false, text }
    }

    pub fn with_advice(self, advice: &str) -> Problem {
        Problem { text: format!("{}; {advice}", self.text), ..self }
    }

    pub fn concerns(&self, file: &str) -> bool {
        self.file.as_deref() == Some(file)
    }

    pub fn missing_file(&self) -> Option<&str> {
        self.file.as_deref().filter(|_| self.is_missing)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
