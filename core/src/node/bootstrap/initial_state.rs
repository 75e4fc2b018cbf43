//! Writes the state with which a member of a new cluster starts, if all members are known in
//! advance.
//!
//! A server learns its peers' client URLs and versions through the log, so its first entries are
//! bookkeeping. The laboratory knows them, so its log can start as in the Raft paper.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::etcdserverpb::Member;
use crate::backend::Bucket;
use crate::cluster::{
    Predecessor, VERSION_KEY, bootstrap_members, cluster_id, local_member, protocol_record,
};
use crate::node::config::NodeConfig;
use crate::node::version::LOCAL_VERSION;
use crate::platform::Disk;
use crate::protocol;
use crate::snapshot::{Import, ImportError, NewCluster};

/// A state that contains the members with their attributes, the cluster version and the protocol.
/// All members of a cluster must start from the same one. A member that joins later receives it in
/// a snapshot.
#[derive(Clone, Copy)]
pub struct InitialState {
    /// The term before the first election.
    pub term: u64,
    /// The index before the first entry of the log.
    pub index: u64,
    /// The client URLs of the member with this name.
    pub client_urls: fn(&str) -> Vec<String>,
}

impl InitialState {
    /// Writes the state of the member that `config` describes to its empty `disk`.
    pub fn write(self, config: &NodeConfig, disk: Arc<dyn Disk>) -> Result<(), ImportError> {
        let members = bootstrap_members(&config.initial_cluster, &config.initial_cluster_token);
        let own = local_member(&members, &config.name, &config.advertise_peer_urls);
        let own_id = own.map_err(ImportError::Cluster)?.id;
        let InitialState { term, index, client_urls } = self;
        let start = Predecessor { cluster_id: cluster_id(&members), term, index, index_term: 0 };
        let publish = |member: Member| Member { client_ur_ls: client_urls(&member.name), ..member };
        let mut cluster =
            NewCluster::from_members(members.into_iter().map(publish).collect(), own_id);
        cluster.predecessor = Some(start);

        let mut import = Import::with_options(disk, config.backend_options())?;
        let version = LOCAL_VERSION.to_semver().into();
        import.put_record(Bucket::Cluster, Bytes::from_static(VERSION_KEY), version)?;
        if config.newest_protocol > protocol::OLDEST {
            let (bucket, key, value) = protocol_record(config.newest_protocol);
            import.put_record(bucket, key, value)?;
        }
        import.finish(&cluster)
    }
}
