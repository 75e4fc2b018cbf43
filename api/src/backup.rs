//! Messages of the Coracle-specific RPC that ends a continuous backup.

pub const END_BACKUP_PATH: &str = "/coraclepb.History/EndBackup";

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EndBackupRequest {}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EndBackupResponse {
    /// The backup generation that was ended, if the cluster had one.
    #[prost(uint64, optional, tag = "1")]
    pub generation: Option<u64>,
}
