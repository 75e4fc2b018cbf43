//! Plays the moves of a challenge. A fixed time passes after each move, and then the goals are
//! checked, so the list of moves determines the result.

use super::check::{ScriptVerdict, Terminal};
use super::goals::Progress;
use super::{NodeFacts, ScriptPlayer};
use crate::lesson::Task;
use crate::script::Instruction;

/// The maximum number of moves in a solution. Equals the size of the terminal's command history.
pub const MOVES_MAX: usize = 100;

/// Starts the cluster of a challenge. If `has_rule` is set, the `rule_off` script is skipped, so
/// all of Raft's safety rules apply.
///
/// # Errors
/// Returns an error message if a script fails.
pub async fn prepare(
    terminal: &impl Terminal,
    task: &Task,
    has_rule: bool,
) -> Result<(ScriptPlayer, Progress), String> {
    let mut player = super::prepare(terminal, task).await?;
    if let Some(challenge) = task.challenge.as_ref().filter(|_| !has_rule) {
        player.play_without_waiting(terminal, &challenge.rule_off).await?;
    }
    terminal.run(1).await?;
    player.ready_at = terminal.state().await?.time;
    let mut progress = Progress::new(task, player.step_start);
    check_goals(terminal, task, &mut progress).await?;
    Ok((player, progress))
}

/// Plays a move and advances time by one turn. If the move cannot be executed, it still counts as a
/// move, and the reason is returned.
///
/// # Errors
/// Returns an error message if there is no such move.
pub async fn play_move(
    terminal: &impl Terminal,
    task: &Task,
    (player, progress): &mut (ScriptPlayer, Progress),
    name: &str,
) -> Result<Option<String>, String> {
    let unknown = || format!("there is no move {name}");
    let challenge = task.challenge.as_ref().ok_or_else(unknown)?;
    let chosen = challenge.moves.iter().find(|it| it.name == name).ok_or_else(unknown)?;
    let rejection = player.play_without_waiting(terminal, &chosen.script).await.err();
    terminal.run(challenge.turn_ms).await?;
    if progress.stuck.is_none() {
        check_goals(terminal, task, progress).await?;
    }
    Ok(rejection)
}

/// Checks the active goals against the current state.
pub(crate) async fn check_goals(
    terminal: &impl Terminal,
    task: &Task,
    progress: &mut Progress,
) -> Result<(), String> {
    let lab = terminal.state().await?;
    // Reaching a goal activates later goals, whose conditions need new queries to the nodes.
    loop {
        let open = progress.open_goals(task);
        let facts = NodeFacts::query(terminal, lab.time, progress.queries(task)).await?;
        progress.update(task, &lab, &terminal.executed_commands(), &facts);
        if progress.open_goals(task) == open {
            return Ok(());
        }
    }
}

/// The names of the moves in a script.
pub fn move_names(script: &[Instruction]) -> Vec<String> {
    let name = |line: &Instruction| match line {
        Instruction::Exec(command) => command.line.clone(),
        _ => String::new(),
    };
    script.iter().map(name).collect()
}

/// Plays a script of moves from the beginning.
///
/// # Errors
/// Returns an error message if the step cannot be prepared, or a move does not exist.
pub async fn play(
    terminal: &impl Terminal,
    task: &Task,
    script: &[Instruction],
    has_rule: bool,
) -> Result<ScriptVerdict, String> {
    let (mut game, mut verdict) =
        (prepare(terminal, task, has_rule).await?, ScriptVerdict::default());
    for (number, name) in move_names(script).iter().enumerate() {
        if game.1.is_done(task) {
            verdict.done_after_lines = Some(number);
            break;
        }
        play_move(terminal, task, &mut game, name).await?;
        verdict.was_advice_shown |= game.1.advice.is_some() || game.1.stuck.is_some();
    }
    if has_rule || task.challenge.as_ref().is_some_and(|it| it.rule_off.is_empty()) {
        verdict.violations = terminal.state().await?.violations;
    }
    Ok(ScriptVerdict { is_done: game.1.is_done(task), progress: game.1, ..verdict })
}
