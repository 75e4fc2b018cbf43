//! Lessons for the laboratory: their format, their parser, and the code that checks their goals.
//!
//! Lessons are written in Markdown (`docs/lessons.md`). The build converts each one to a
//! [`Lesson`], which the web UI loads. Only lessons from other sites are converted in the browser.
//!
//! | module | holds | with the feature |
//! |---|---|---|
//! | [`lesson`] | a lesson, its steps and its text | |
//! | [`script`] | scripts | |
//! | [`symbol`] | the parts of the picture that a step draws | |
//! | [`condition`] | the conditions of goals | |
//! | [`sketch`] | the drawings beside a lesson's takeaways | |
//! | [`exercise`] | programming exercises, and their verdicts | |
//! | [`read`] | parses Markdown into a lesson, or a list of errors | `read` |
//! | [`question`] | a question with its own page and still image | `read` |
//! | [`play`] | prepares a step's cluster, and checks its goals | `play` |
//! | [`decide`] | the situations of "You are the node" | `play` |
//! | [`discover`] | the experiments of discovery steps | `play` |
//! | [`homework`] | homework links, submissions and grading | `play` |

#![forbid(unsafe_code)]

pub mod condition;
#[cfg(feature = "play")]
pub mod decide;
#[cfg(feature = "play")]
pub mod discover;
pub mod exercise;
#[cfg(feature = "play")]
pub mod homework;
pub mod lesson;
#[cfg(feature = "play")]
pub mod play;
#[cfg(feature = "read")]
pub mod question;
#[cfg(feature = "read")]
pub mod read;
pub mod script;
pub mod sketch;
pub mod symbol;

pub use lesson::Lesson;
