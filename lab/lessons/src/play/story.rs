//! Plays the steps of a story, which are called stops. The scripts fully determine the cluster's
//! state at a stop, so the web UI replays them to rewind or to undo faults that the reader
//! injected.

use super::ScriptPlayer;
use super::check::Terminal;
use super::goals::ExecutedCommand;
use crate::lesson::{Step, Task};

/// The polling interval of `until`, which bounds how long it overshoots once its condition is true.
const POLL_INTERVAL_MS: u32 = 20;
/// The minimum wall-clock duration of a `run` instruction in a scenario.
const SCENARIO_RUN_MS: f64 = 1_500.0;

/// The playback speed, in virtual seconds per real second, of a scenario's `run` instruction that
/// lasts `millis`. Short runs are slowed down, whereas `until` plays in real time, so a script adds
/// a short `run` after `until` to show a transient state.
pub fn scenario_playback_speed(millis: u32) -> f64 {
    (f64::from(millis) / SCENARIO_RUN_MS).min(1.0)
}

/// Starts a new cluster and advances it to the start of the last story step in `steps`.
///
/// # Errors
/// Returns an error message if a script fails.
pub async fn prepare(terminal: &impl Terminal, steps: &[Step]) -> Result<ScriptPlayer, String> {
    let is_first = |step: &Step| step.task.stop.as_ref().is_some_and(|stop| stop.is_first);
    let steps = &steps[steps.iter().rposition(is_first).unwrap_or(0)..];
    let first = &steps[0].task;
    terminal.start(super::settings(first)?).await?;
    let mut player =
        ScriptPlayer { poll_interval_ms: Some(POLL_INTERVAL_MS), ..ScriptPlayer::default() };
    for instruction in &first.scene {
        player.play(terminal, instruction).await?;
    }
    for step in &steps[..steps.len() - 1] {
        play(terminal, &mut player, &step.task).await?;
    }
    Ok(player)
}

/// Plays the script of one story step.
///
/// # Errors
/// Returns an error message if the script fails.
pub async fn play(
    terminal: &impl Terminal,
    player: &mut ScriptPlayer,
    task: &Task,
) -> Result<(), String> {
    player.play_without_waiting(terminal, task.stop.as_ref().map_or(&[], |stop| &stop.script)).await
}

/// Plays the last story step in `steps`, and checks its `expect` condition.
///
/// # Errors
/// Returns an error message if the `expect` condition does not hold at the end of the step.
pub async fn check(terminal: &impl Terminal, steps: &[Step]) -> Result<(), String> {
    let Some(step) = steps.last().filter(|step| step.task.stop.is_some()) else { return Ok(()) };
    play_and_check(terminal, &mut prepare(terminal, steps).await?, &step.task).await
}

/// Plays the script of one story step, and checks its `expect` condition.
///
/// # Errors
/// Returns an error message if the `expect` condition does not hold at the end of the step.
pub async fn play_and_check(
    terminal: &impl Terminal,
    player: &mut ScriptPlayer,
    task: &Task,
) -> Result<(), String> {
    let Some(stop) = &task.stop else { return Ok(()) };
    play(terminal, player, task).await?;
    let latest = terminal.executed_commands().pop();
    let latest = latest.as_ref().map(|run| run as &dyn ExecutedCommand);
    match player.holds(terminal, &stop.expected, latest.as_slice()).await? {
        true => Ok(()),
        false => Err("`expect` does not hold at the end of `play`".to_owned()),
    }
}
