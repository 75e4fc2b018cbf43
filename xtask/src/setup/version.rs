//! Reads and compares the versions of programs.

use std::fmt;
use std::process::Command;

use crate::run;

/// A version's numeric components, the most significant first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version(Vec<u32>);

impl Version {
    /// The first version in the command's output, or `None` if the command fails.
    pub(crate) fn from_command(command: &mut Command) -> Option<Version> {
        Version::find(&run::capture(command).ok()?)
    }

    fn find(text: &str) -> Option<Version> {
        let words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
        words.map(numbers).find(|numbers| numbers.len() > 1).map(Version)
    }

    pub(crate) fn is_at_least(&self, minimum: &str) -> bool {
        self.0 >= numbers(minimum)
    }

    /// Whether this version belongs to a release series such as `3.4`.
    pub(super) fn is_in_series(&self, line: &str) -> bool {
        self.0.starts_with(&numbers(line))
    }
}

fn numbers(text: &str) -> Vec<u32> {
    text.split('.').map_while(|number| number.parse().ok()).collect()
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&Vec::from_iter(self.0.iter().map(u32::to_string)).join("."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let version = |text| Version::find(text).unwrap();
        assert_eq!(version("python3: Python 3.13.5").to_string(), "3.13.5");
        assert!(version("v18.20.4").is_at_least("18") && !version("3.9.2").is_at_least("3.10"));
        assert!(version("rustc 1.95.0 (59807616e 2026-04-14)").is_at_least("1.95"));
        assert!(version("etcd Version: 3.4.23\nGo Version: go1.19").is_in_series("3.4"));
        assert!(
            !version("etcdctl version: 3.5.16").is_in_series("3.4")
                && !version("3.40").is_in_series("3.4")
        );
        assert_eq!(Version::find("exit 1."), None);
    }
}
