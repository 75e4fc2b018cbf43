//! Adapts the terminal's commands to the interface that goal checks use.

use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::play::Transcript;
use coracle_lessons::play::goals::ExecutedCommand;

use super::runs::{CommandRun, CommandRuns, OutputSource};

/// A command that the learner has run.
pub(crate) struct TypedCommand(Rc<CommandRun>);

/// The commands with an ID above `after`.
pub(crate) fn commands_after(runs: &CommandRuns, after: u64) -> Vec<TypedCommand> {
    runs.all().into_iter().filter(|run| run.id > after).map(TypedCommand).collect()
}

impl ExecutedCommand for TypedCommand {
    fn id(&self) -> u64 {
        self.0.id
    }

    fn line(&self) -> &str {
        &self.0.line
    }

    fn node(&self) -> Option<NodeNumber> {
        self.0.node
    }

    fn exit_code(&self) -> Option<i32> {
        self.0.exit_code
    }

    fn transcript(&self) -> &Transcript {
        &self.0.transcript
    }

    fn output(&self, errors: bool) -> String {
        let is_wanted = |source: &OutputSource| match source {
            OutputSource::Stdout => true,
            OutputSource::Stderr => errors,
            OutputSource::Stdin => false,
        };
        let pieces = self.0.output.iter().filter(|(source, _)| is_wanted(source));
        let bytes: Vec<u8> = pieces.flat_map(|(_, data)| data.iter().copied()).collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
