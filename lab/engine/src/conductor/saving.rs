//! Saves the run as a file or a link.

use crate::experiment::Experiment;
use crate::protocol::{LabResponse, Nanos, PastRun};
use crate::simulation::Simulation;

#[derive(Clone, Copy)]
pub(super) enum SaveAs {
    File,
    Link,
}

impl SaveAs {
    pub(super) fn serialize(self, experiment: &Experiment) -> Result<LabResponse, String> {
        let text = match self {
            SaveAs::File => experiment.to_json_string(),
            SaveAs::Link => experiment.to_link(),
        };
        text.map(LabResponse::Text)
    }
}

/// The run up to now, without the digest of its outcome.
pub(super) fn experiment(simulation: &Simulation) -> Experiment {
    let Simulation { cluster, recording, .. } = simulation;
    Experiment::new(cluster.boot(), recording.script(), simulation.now(), recording.trace_hash())
}

/// The run without a trace hash and a digest, which are known only for the current time.
pub(super) fn experiment_until(simulation: &Simulation, time: Nanos) -> Experiment {
    let script = simulation.recording.script().until(time);
    Experiment::new(simulation.cluster.boot(), &script, time, String::new())
}

/// The run up to `until`, with the web UI's IDs for its commands.
pub(super) fn past_run(simulation: &Simulation, until: Nanos) -> Result<LabResponse, String> {
    let experiment = experiment_until(simulation, until.min(simulation.now())).to_json_string()?;
    let command_ids = simulation.clients.terminal.all_ui_ids();
    Ok(LabResponse::Past(Box::new(PastRun { experiment, command_ids })))
}
