//! Plays the moves of a challenge. A fixed time passes after each move, and then the goals are
//! checked, so the list of moves determines the result.

use super::check::{Terminal, Verdict};
use super::goals::Progress;
use super::{Facts, Player};
use crate::lesson::Task;
use crate::script::Instruction;

/// The terminal keeps no more commands.
pub const MOVES_MAX: usize = 100;

/// Starts the cluster of a challenge. With `has_rule`, its `rule_off` is omitted.
///
/// # Errors
/// Returns a sentence if a script fails.
pub async fn prepare(
    terminal: &impl Terminal,
    task: &Task,
    has_rule: bool,
) -> Result<(Player, Progress), String> {
    let mut player = super::prepare(terminal, task).await?;
    if let Some(challenge) = task.challenge.as_ref().filter(|_| !has_rule) {
        player.perform(terminal, &challenge.rule_off).await?;
    }
    terminal.run(1).await?;
    player.ready_at = terminal.state().await?.time;
    let mut progress = Progress::new(task, player.beginning);
    judge(terminal, task, &mut progress).await?;
    Ok((player, progress))
}

/// Plays a move and its turn. Returns a sentence if the move was impossible; it counts then too.
///
/// # Errors
/// Returns a sentence if there is no such move.
pub async fn turn(
    terminal: &impl Terminal,
    task: &Task,
    (player, progress): &mut (Player, Progress),
    name: &str,
) -> Result<Option<String>, String> {
    let unknown = || format!("there is no move {name}");
    let challenge = task.challenge.as_ref().ok_or_else(unknown)?;
    let chosen = challenge.moves.iter().find(|it| it.name == name).ok_or_else(unknown)?;
    let refusal = player.perform(terminal, &chosen.script).await.err();
    terminal.run(challenge.turn_ms).await?;
    if progress.stuck.is_none() {
        judge(terminal, task, progress).await?;
    }
    Ok(refusal)
}

/// Checks the open goals against the present state.
pub(crate) async fn judge(
    terminal: &impl Terminal,
    task: &Task,
    progress: &mut Progress,
) -> Result<(), String> {
    let lab = terminal.state().await?;
    // A goal that was just reached opens others, which have their own questions.
    loop {
        let open = progress.open(task);
        let facts = Facts::ask(terminal, lab.time, progress.questions(task)).await?;
        progress.look(task, &lab, &terminal.runs(), &facts);
        if progress.open(task) == open {
            return Ok(());
        }
    }
}

/// The names of the moves in a script.
pub fn names(script: &[Instruction]) -> Vec<String> {
    let name = |line: &Instruction| match line {
        Instruction::Exec(command) => command.line.clone(),
        _ => String::new(),
    };
    script.iter().map(name).collect()
}

/// Plays a script of moves from the beginning.
///
/// # Errors
/// Returns a sentence if the step cannot be prepared, or a move does not exist.
pub async fn play(
    terminal: &impl Terminal,
    task: &Task,
    script: &[Instruction],
    has_rule: bool,
) -> Result<Verdict, String> {
    let (mut game, mut verdict) = (prepare(terminal, task, has_rule).await?, Verdict::default());
    for (number, name) in names(script).iter().enumerate() {
        if game.1.is_done(task) {
            verdict.done_after = Some(number);
            break;
        }
        turn(terminal, task, &mut game, name).await?;
        verdict.was_advised |= game.1.advice.is_some() || game.1.stuck.is_some();
    }
    if has_rule || task.challenge.as_ref().is_some_and(|it| it.rule_off.is_empty()) {
        verdict.violations = terminal.state().await?.violations;
    }
    Ok(Verdict { is_done: game.1.is_done(task), progress: game.1, ..verdict })
}
