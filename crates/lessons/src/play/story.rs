//! Plays the stops of a story. The cluster at a stop follows from the scripts alone, so the page
//! goes back, and undoes a reader's faults, by playing them again.

use super::Player;
use super::check::Terminal;
use super::goals::Ran;
use crate::lesson::{Step, Task};

/// `until` stops within this time after its condition has become true.
const STRIDE_MS: u32 = 20;
/// The real milliseconds that a `run` of a scenario takes at least.
const SCENARIO_RUN_MS: f64 = 1_500.0;

/// The virtual seconds per real second at which a scenario shows a `run` of this length. `until`
/// plays in real time, so a script follows it with a short `run` to show a brief state.
pub fn scenario_rate(millis: u32) -> f64 {
    (f64::from(millis) / SCENARIO_RUN_MS).min(1.0)
}

/// Brings a new cluster to the beginning of the last one of these stops.
///
/// # Errors
/// Returns a sentence if a script fails.
pub async fn prepare(terminal: &impl Terminal, steps: &[Step]) -> Result<Player, String> {
    let is_first = |step: &Step| step.task.stop.as_ref().is_some_and(|stop| stop.is_first);
    let steps = &steps[steps.iter().rposition(is_first).unwrap_or(0)..];
    let first = &steps[0].task;
    terminal.start(serde_json::from_str(&first.setup).map_err(|it| it.to_string())?).await?;
    let mut player = Player { stride_ms: Some(STRIDE_MS), ..Player::default() };
    for instruction in &first.scene {
        player.play(terminal, instruction).await?;
    }
    for step in &steps[..steps.len() - 1] {
        play(terminal, &mut player, &step.task).await?;
    }
    Ok(player)
}

/// Plays the script of a stop.
///
/// # Errors
/// Returns a sentence if it fails.
pub async fn play(
    terminal: &impl Terminal,
    player: &mut Player,
    task: &Task,
) -> Result<(), String> {
    player.perform(terminal, task.stop.as_ref().map_or(&[], |stop| &stop.script)).await
}

/// Plays the last one of these stops.
///
/// # Errors
/// Returns a sentence if it does not end as its author expects.
pub async fn check(terminal: &impl Terminal, steps: &[Step]) -> Result<(), String> {
    let Some(step) = steps.last().filter(|step| step.task.stop.is_some()) else { return Ok(()) };
    play_and_check(terminal, &mut prepare(terminal, steps).await?, &step.task).await
}

/// Plays the script of a stop.
///
/// # Errors
/// Returns a sentence if it does not end as its author expects.
pub async fn play_and_check(
    terminal: &impl Terminal,
    player: &mut Player,
    task: &Task,
) -> Result<(), String> {
    let Some(stop) = &task.stop else { return Ok(()) };
    play(terminal, player, task).await?;
    let latest = terminal.runs().pop();
    let latest = latest.as_ref().map(|run| run as &dyn Ran);
    match player.holds(terminal, &stop.expected, latest.as_slice()).await? {
        true => Ok(()),
        false => Err("`expect` does not hold at the end of `play`".to_owned()),
    }
}
