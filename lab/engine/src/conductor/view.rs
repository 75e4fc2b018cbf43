//! Builds the reports for the web UI.

use coracle_core::trace::Role;

use super::Conductor;
use super::nodes::NodeState;
use crate::client::MembershipChange;
use crate::protocol::{
    Condition, Frame, Input, Lab, LabResponse, LessonMode, NodeNumber, NodeView, Report,
};

impl Conductor {
    /// Returns the reports since the last call; with `frame`, also the state of the whole
    /// laboratory.
    pub fn reports(&mut self, frame: bool) -> Vec<Report> {
        let mut reports = std::mem::take(&mut self.reports);
        if frame {
            let (records, omitted) = self.trace.take();
            let frame = Frame {
                lab: self.labelled_lab(),
                slow_rate: self.pacer.slow_rate(self.now),
                is_waiting: self.lesson_pause_time() == Some(self.now),
                is_hurried: false,
                sent: std::mem::take(&mut self.sent_messages).into(),
                lost: std::mem::take(&mut self.lost_messages),
                delayed: std::mem::take(&mut self.delayed_messages),
                records,
                omitted,
            };
            reports.push(Report::Frame(Box::new(frame)));
            self.is_frame_due = false;
            for (id, time) in std::mem::take(&mut self.frame_requests) {
                match self.has_reached(time) {
                    true => reports.push(Report::Done { id, result: Ok(LabResponse::Nothing) }),
                    false => self.frame_requests.push((id, time)),
                }
            }
        }
        reports
    }

    /// Whether the next reports must include a UI frame, even if one was sent very recently.
    pub fn needs_frame(&self) -> bool {
        // A lesson checks a command against the state that the web UI has when the command exits,
        // so that state must be up to date.
        let has_lesson_exit = self.pacer.lesson != LessonMode::Off
            && self.reports.iter().any(|report| matches!(report, Report::Exit { .. }));
        let is_requested = self.frame_requests.iter().any(|(_, time)| self.has_reached(*time));
        self.is_frame_due || has_lesson_exit || is_requested
    }

    /// Whether the trace has recorded anything other than messages since the last frame.
    pub fn has_new_events(&self) -> bool {
        self.trace.has_events
    }

    /// The current state of the laboratory, without the hashes of the stores.
    pub fn lab(&self) -> Lab {
        let number_of = |member| {
            self.nodes.values().find(|node| node.status.member == member).map(|node| node.number)
        };
        let view = |node: &NodeState| {
            let log = self.logs.view(node.number);
            NodeView { log, ..node.view(number_of) }
        };
        Lab {
            time: self.now,
            repeated_until: self.replay.as_ref().map(|replay| replay.player.end()),
            speed: self.pacer.speed,
            seed: self.boot.settings.seed,
            nodes: self.nodes.values().map(view).collect(),
            clients: self.clients.views(),
            links: self.links.views(),
            network: self.links.network,
            hindered: self.links.restricted_directions(),
            heartbeat_ms: self.boot.settings.heartbeat_ms,
            election_ms: self.boot.settings.election_ms,
            violations: self.checker.violations.clone(),
            highest_commit: self.highest_commit,
        }
    }

    /// Like `lab`, with the labels of the latest entries if the web UI displays the experiment.
    pub(super) fn labelled_lab(&self) -> Lab {
        let mut lab = self.lab();
        if let Some(recorder) = &self.recorder {
            for node in &mut lab.nodes {
                node.tail = recorder.entry_labels.tail_labels(node.id, &node.log);
                node.followers = recorder.diagram.followers(node);
                node.is_joining =
                    self.membership_changes.contains(&MembershipChange::Add { node: node.id });
                if node.is_joining {
                    (node.condition, node.role) = (Condition::Starting, Role::Learner);
                }
            }
        }
        lab
    }

    /// The node that considers itself the leader, or the one with the highest term if there are
    /// several.
    pub(super) fn leader(&self) -> Option<NodeNumber> {
        let leaders = self
            .nodes
            .values()
            .filter(|node| node.status.role == Role::Leader && node.condition == Condition::Up);
        leaders.max_by_key(|node| node.status.term).map(|node| node.number)
    }

    /// Requests the hashes of the nodes' stores, and responds to request `id` when all have
    /// arrived.
    pub(super) fn request_hashes(&mut self, id: u64) {
        self.hash_requests.push(id);
        for node in self.nodes.values_mut() {
            node.status.store_hash = None;
            // Computing the hash reads the disk, so skip nodes whose disk hangs.
            if node.condition == Condition::Up && !node.disk.hung.state {
                node.inputs.push((self.now, Input::Hash));
                self.pending_hashes.insert(node.number);
            }
        }
        self.respond_to_hash_requests();
    }

    /// Responds to the pending hash requests once all hashes have arrived.
    pub(super) fn respond_to_hash_requests(&mut self) {
        if !self.pending_hashes.is_empty() || self.hash_requests.is_empty() {
            return;
        }
        let lab = self.labelled_lab();
        for id in std::mem::take(&mut self.hash_requests) {
            self.respond(id, Ok(LabResponse::State(Box::new(lab.clone()))));
        }
        for node in self.nodes.values_mut() {
            node.status.store_hash = None;
        }
    }
}
