//! Answers a query from the simulation's state, or finds the node that must answer it.

use crate::protocol::NodeNumber;
use crate::protocol::queries::{ClusterState, Query, QueryError, QueryResult};
use crate::simulation::{Playback, Simulation};

const EVICTED_ERROR: &str = "This part of the run is no longer stored.";

/// Where the result of a query comes from.
pub(super) enum QuerySource {
    Conductor(QueryResult),
    Node(NodeNumber),
}

pub(super) fn resolve(
    query: &Query,
    simulation: &Simulation,
    playback: Playback,
) -> Result<QuerySource, String> {
    let Simulation { cluster, network, recording, clients, observer, .. } = simulation;
    let nodes = &cluster.nodes;
    if let Some(node) = query.node().filter(|node| !nodes.contains(*node)) {
        return Err(format!("there is no node {node}"));
    }
    let result = match query {
        Query::State => QueryResult::State(ClusterState::from_lab(&simulation.lab(playback))),
        Query::Messages => {
            QueryResult::Messages(network.messages_in_flight().map(Into::into).collect())
        }
        Query::Events(options) => QueryResult::Events(recording.events(options, nodes.members())),
        Query::Clients => {
            QueryResult::Clients(clients.simulated.views().into_iter().map(Into::into).collect())
        }
        Query::Requests(options) => {
            QueryResult::Requests(observer.requests(options, &nodes.voters()))
        }
        Query::Log(options) => {
            let node = options.node.unwrap_or_else(|| nodes.most_up_to_date());
            let mut log = cluster.logs.entries(node, options);
            if let Some(state) = nodes.get(node) {
                (log.committed, log.applied) = (state.status().commit, state.status().applied);
            }
            QueryResult::Log(log)
        }
        Query::Diagram(range) => {
            QueryResult::Diagram(observer.diagram(*range, simulation.now(), nodes.members()))
        }
        Query::Exchange(id) => {
            QueryResult::Exchange(observer.exchange(*id).ok_or(EVICTED_ERROR)?.into())
        }
        Query::Moment(time) => {
            QueryResult::Moment(observer.snapshot_at(*time).ok_or(EVICTED_ERROR)?.into())
        }
        Query::Activity => QueryResult::Activity(observer.activity()),
        Query::Keys(_)
        | Query::Leases(_)
        | Query::Watches(_)
        | Query::History(_)
        | Query::KeysDigest => {
            let node = query.node().unwrap_or_else(|| nodes.most_up_to_date());
            if !nodes.has_process(node) {
                return Err(QueryError::NotRunning.to_wire(node));
            }
            return Ok(QuerySource::Node(node));
        }
    };
    Ok(QuerySource::Conductor(result))
}
