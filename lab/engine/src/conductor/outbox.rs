//! The reports for the web UI, and the requests that wait for its next frame.

use crate::protocol::{Frame, LabResponse, Nanos, OutputStream, REPLAYED_ID_BASE, Report};

#[derive(Default)]
pub(super) struct Outbox {
    reports: Vec<Report>,
    /// Whether a frame was sent since the experiment started and the speed was last set.
    is_frame_current: bool,
    frame_requests: Vec<FrameRequest>,
}

/// A request that is answered with the first frame that shows `time`.
#[derive(Clone, Copy)]
pub(super) struct FrameRequest {
    pub(super) id: u64,
    /// The limit on virtual time that applied when the request was handled.
    pub(super) time: Nanos,
}

impl Outbox {
    pub(super) fn push(&mut self, report: Report) {
        self.reports.push(report);
    }

    pub(super) fn respond(&mut self, id: u64, result: Result<LabResponse, String>) {
        self.reports.push(Report::Done { id, result });
    }

    pub(super) fn reject_command(&mut self, ui_id: u64, message: &str) {
        let data = format!("Error: {message}\n").into_bytes();
        let stream = OutputStream::Stderr;
        self.reports.push(Report::Output { id: ui_id, stream, data });
        self.reports.push(Report::Exit { id: ui_id, code: 128 });
    }

    pub(super) fn has_command_exit(&self) -> bool {
        self.reports.iter().any(|report| matches!(report, Report::Exit { .. }))
    }

    /// Drops the reports about the commands of a replay's failed attempt.
    pub(super) fn discard_replayed_commands(&mut self) {
        self.reports.retain(|report| match report {
            Report::Began { id, .. }
            | Report::Typed { id, .. }
            | Report::Output { id, .. }
            | Report::Packet { id, .. }
            | Report::File { id, .. }
            | Report::Exit { id, .. } => *id < REPLAYED_ID_BASE,
            _ => true,
        });
    }

    pub(super) fn take(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }

    pub(super) fn invalidate_frame(&mut self) {
        self.is_frame_current = false;
    }

    pub(super) fn request_frame(&mut self, request: FrameRequest) {
        self.frame_requests.push(request);
    }

    /// Makes the first frame of a new experiment due, and the answer to all requests for one.
    pub(super) fn on_restart(&mut self) {
        self.invalidate_frame();
        self.frame_requests.iter_mut().for_each(|request| request.time = 0);
    }

    /// Whether a frame is due, if all events up to `reached` have been handled.
    pub(super) fn needs_frame(&self, reached: Option<Nanos>) -> bool {
        !self.is_frame_current || self.frame_requests.iter().any(|it| Some(it.time) <= reached)
    }

    /// Adds a frame, and answers the requests for times up to `reached`.
    pub(super) fn push_frame(&mut self, frame: Frame, reached: Option<Nanos>) {
        self.reports.push(Report::Frame(Box::new(frame)));
        self.is_frame_current = true;
        for request in self.frame_requests.extract_if(.., |it| Some(it.time) <= reached) {
            self.reports.push(Report::Done { id: request.id, result: Ok(LabResponse::Nothing) });
        }
    }
}
