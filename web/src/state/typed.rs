//! The terminal's commands, in the form that the goals of a step need.

use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::play::Transcript;
use coracle_lessons::play::goals::Ran;

use super::runs::{Run, Runs, Source};

/// A command that the learner has run.
pub(crate) struct Typed(Rc<Run>);

/// The commands after this one.
pub(crate) fn typed(runs: &Runs, after: u64) -> Vec<Typed> {
    runs.all().into_iter().filter(|run| run.id > after).map(Typed).collect()
}

impl Ran for Typed {
    fn id(&self) -> u64 {
        self.0.id
    }

    fn line(&self) -> &str {
        &self.0.line
    }

    fn node(&self) -> Option<NodeNumber> {
        self.0.node
    }

    fn code(&self) -> Option<i32> {
        self.0.code
    }

    fn transcript(&self) -> &Transcript {
        &self.0.transcript
    }

    fn printed(&self, errors: bool) -> String {
        let is_wanted = |source: &Source| match source {
            Source::Stdout => true,
            Source::Stderr => errors,
            Source::Typed => false,
        };
        let pieces = self.0.output.iter().filter(|(source, _)| is_wanted(source));
        let bytes: Vec<u8> = pieces.flat_map(|(_, data)| data.iter().copied()).collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
