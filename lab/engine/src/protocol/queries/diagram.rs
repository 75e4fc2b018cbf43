//! The data of the space-time diagram.

use serde::{Deserialize, Serialize};

use crate::protocol::{Flight, NodeNumber, PacketId, Record};

/// A range of virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRange {
    pub from_ms: u64,
    pub to_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Diagram {
    /// The properties of `window.coracle.diagram` as JSON, except those that need the web UI's
    /// strings.
    pub json: String,
    pub exchanges: Vec<Exchange>,
    pub faults: Vec<Record>,
    /// Maps member IDs to nodes.
    pub members: Vec<(u64, NodeNumber)>,
}

/// A call between two nodes, or a single message from or to a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Exchange {
    pub(crate) call: u64,
    pub request: Flight,
    pub answer: Option<Flight>,
    /// The voter's reason, if it rejected the vote request.
    pub refusal: Option<Record>,
}

impl Exchange {
    pub fn flights(&self) -> impl Iterator<Item = &Flight> {
        [&self.request].into_iter().chain(&self.answer)
    }

    pub(crate) fn contains(&self, id: PacketId) -> bool {
        self.flights().any(|flight| flight.id == id)
    }
}
