//! A problem with a backup's files, such as a missing or corrupt file.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The affected file, if there is one.
    file: Option<String>,
    is_missing: bool,
    /// The complete message for the operator.
    message: String,
}

impl Problem {
    pub fn missing(file: &str) -> Problem {
        Problem { is_missing: true, ..Problem::in_file(file, "is missing") }
    }

    /// Creates a problem whose message is the file's name followed by `fault`.
    pub fn in_file(file: &str, fault: &str) -> Problem {
        Problem {
            file: Some(file.to_owned()),
            is_missing: false,
            message: format!("{file} {fault}"),
        }
    }

    pub(crate) fn in_generation(message: String) -> Problem {
        Problem { file: None, is_missing: false, message }
    }

    pub fn with_advice(self, advice: &str) -> Problem {
        Problem { message: format!("{}; {advice}", self.message), ..self }
    }

    pub fn affects_file(&self, file: &str) -> bool {
        self.file.as_deref() == Some(file)
    }

    pub fn missing_file(&self) -> Option<&str> {
        self.file.as_deref().filter(|_| self.is_missing)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
