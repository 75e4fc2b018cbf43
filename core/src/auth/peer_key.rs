//! The replicated part of the peer key. Hosts prove the key to each other.
//!
//! The key becomes required in a second step, once every member that may have data has confirmed
//! that it holds the key. A member that was down when the key was created is thus never shut out.
//! For the same reason the key never changes.

use prost::Message;

use super::AuthStore;
use super::store::PEER_KEY_KEY;
use crate::api::coraclepb::PeerKey;
use crate::api::coraclepb::peer_key_update::Step;
use crate::api::etcdserverpb::Member;
use crate::backend::Bucket;

impl AuthStore {
    pub(crate) fn peer_key(&self) -> Option<PeerKey> {
        self.lock().peer_key.clone()
    }

    /// Applies `PeerKeyUpdate` in a cluster of `members`.
    pub(crate) fn update_peer_key(&self, step: Step, members: &[Member]) {
        let mut state = self.lock();
        let key = match (step, &mut state.peer_key) {
            (Step::Create(secret), key @ None) => key.insert(PeerKey { secret, ..<_>::default() }),
            (Step::Confirm(member), Some(key)) if !key.is_required => {
                if !key.holders.contains(&member) {
                    key.holders.push(member);
                }
                key.is_required = key.is_held_by_all(members);
                key
            }
            _ => return,
        };
        self.backend.put(Bucket::Cluster, PEER_KEY_KEY.into(), key.encode_to_vec().into());
        self.peer_key_changed.notify();
    }
}

impl PeerKey {
    /// A member without a name was added, but has never started, so it has no data.
    pub(crate) fn is_held_by_all(&self, members: &[Member]) -> bool {
        members.iter().all(|member| member.name.is_empty() || self.holders.contains(&member.id))
    }
}
