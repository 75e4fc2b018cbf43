//! Answers looks from the state of the process, without running its tasks.

use coracle_core::api::etcdserverpb::{Member, MemberListRequest, RangeRequest};
use coracle_core::api::mvccpb::KeyValue;
use coracle_core::auth::Caller;
use coracle_core::lease::LeaseView;
use futures_util::FutureExt;

use super::{NodeProcess, TAG};
use crate::looks::{Key, Keys, KeysOf, Lease, Leases, Look, Seen, Watches};

impl NodeProcess {
    /// What a serializable `member list` shows, if the node runs.
    pub fn members(&self) -> Option<Vec<Member>> {
        let node = self.shared.lock().node.clone()?;
        let request = MemberListRequest { linearizable: false };
        let list = || node.member_list(&Caller::Internal, request).now_or_never();
        Some(self.executor.enter(TAG, list)?.ok()?.members)
    }

    /// The metric `etcd_server_proposals_pending`, if the node runs.
    pub fn proposals_pending(&self) -> Option<u64> {
        let node = self.shared.lock().node.clone()?;
        Some(self.executor.enter(TAG, || node.info().proposals_pending))
    }

    /// Answers a look that only the node can answer.
    ///
    /// # Errors
    /// Returns a sentence if the node does not run or cannot answer.
    pub fn look(&self, look: &Look) -> Result<Seen, String> {
        let setup = self.setup.as_ref().ok_or("the node does not run")?;
        let node = self.shared.lock().node.clone();
        let node = node.ok_or_else(|| format!("node {} is starting", setup.number))?;
        let number = setup.number;
        match look {
            Look::Keys(of) => {
                let found = self.executor.enter(TAG, || node.look_at_keys(&request(of)));
                let (found, compact_revision) = found.map_err(|error| error.to_string())?;
                let newest = found.header.map_or(0, |header| header.revision);
                Ok(Seen::Keys(Keys {
                    node: number,
                    revision: if of.revision > 0 { of.revision } else { newest },
                    compact_revision,
                    count: u32::try_from(found.count).unwrap_or(u32::MAX),
                    keys: found.kvs.into_iter().map(key).collect(),
                }))
            }
            Look::Leases(_) => {
                let leases = self.executor.enter(TAG, || node.look_at_leases());
                let leases = leases.into_iter().map(lease).collect();
                Ok(Seen::Leases(Leases { node: number, leases }))
            }
            Look::Watches(_) => {
                let watches = self.shared.lock().watches.values().cloned().collect();
                Ok(Seen::Watches(Watches { node: number, watches }))
            }
            _ => Err("a node does not know this".to_owned()),
        }
    }
}

fn request(of: &KeysOf) -> RangeRequest {
    let (key, range_end) = match (&of.key, &of.prefix) {
        (Some(key), _) => (key.clone().into_bytes(), Vec::new()),
        (None, Some(prefix)) if !prefix.is_empty() => (prefix.clone().into(), after_all(prefix)),
        // All keys.
        _ => (vec![0], vec![0]),
    };
    RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        revision: of.revision,
        limit: of.limit().into(),
        ..RangeRequest::default()
    }
}

/// The first key after all keys with `prefix`. UTF-8 contains no byte 255, so this cannot overflow.
fn after_all(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

fn key(kv: KeyValue) -> Key {
    Key {
        key: kv.key.into(),
        value: kv.value.into(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

fn lease(view: LeaseView) -> Lease {
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    Lease {
        id: view.id,
        ttl: view.granted,
        left_ms: view.left.map(|left| left.as_secs_f64() * 1e3),
        keys: view.keys.iter().map(|key| text(key)).collect(),
    }
}
