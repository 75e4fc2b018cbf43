//! Parses the `exercise` option, and attaches the starter code.

use serde::Deserialize;
use yaml_serde::Value;

use super::options::deserialize;
use crate::exercise::{CODE_BYTES_MAX, Checker, Exercise, Fault};

const EXAMPLE: &str = "{checker: counter, faults: [lost_answers]}";
const LOCK_FAULTS_ERROR: &str = "only the faults client_crashes and lost_answers with the checker \
                           `lock`: others can make a live holder's lease expire, so use `fencing`";
const CONFLICTS_ERROR: &str = "the fault conflicts only with the checkers `counter` and \
                         `transfer`, or with `fencing` and the fault pauses";
const RESTARTS_ERROR: &str = "the fault restarts only with the checker `registration`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExerciseOptions {
    checker: Checker,
    #[serde(default)]
    faults: Vec<Fault>,
}

pub(super) fn read(value: Value) -> Result<Exercise, String> {
    let ExerciseOptions { checker, faults } =
        deserialize(value).map_err(|it| format!("{EXAMPLE}; {it}"))?;
    let keeps_leases = |fault: &Fault| matches!(fault, Fault::ClientCrashes | Fault::LostAnswers);
    if checker == Checker::Lock && !faults.iter().all(keeps_leases) {
        return Err(LOCK_FAULTS_ERROR.to_owned());
    }
    let can_conflict = matches!(checker, Checker::Counter | Checker::Transfer)
        || checker == Checker::Fencing && faults.contains(&Fault::Pauses);
    if faults.contains(&Fault::Conflicts) && !can_conflict {
        return Err(CONFLICTS_ERROR.to_owned());
    }
    if faults.contains(&Fault::Restarts) && checker != Checker::Registration {
        return Err(RESTARTS_ERROR.to_owned());
    }
    Ok(Exercise { checker, faults, code: String::new() })
}

/// Sets the exercise's starter code from the step's `js start` blocks.
pub(super) fn set_starter_code(
    exercise: Option<&mut Exercise>,
    blocks: &[String],
) -> Result<(), String> {
    match (exercise, blocks) {
        (None, []) => Ok(()),
        (None, _) => Err(format!("a block `js start` needs the option `exercise: {EXAMPLE}`")),
        (Some(exercise), [code]) if code.len() <= CODE_BYTES_MAX => {
            exercise.code.clone_from(code);
            Ok(())
        }
        (Some(_), _) => Err(format!(
            "an exercise has one block ```js start, with at most {CODE_BYTES_MAX} bytes of code"
        )),
    }
}
