//! `--namespace`: adds a prefix to the keys in requests, and removes it from those in responses.

use bytes::{Buf, Bytes};
use coracle_api::error::Code;
use coracle_api::etcdserverpb::request_op::Request;
use coracle_api::etcdserverpb::response_op::Response;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::*;
use coracle_api::mvccpb::KeyValue;
use coracle_api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ResignRequest,
};
use coracle_api::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use prost::Message;

use crate::front::call::{Status, decode};

/// The prefix, which is UTF-8 and may be empty.
pub(super) struct Namespace(pub(super) Bytes);

fn rewrite_message<M: Message + Default>(
    encoded: Bytes,
    change: impl FnOnce(&mut M),
) -> Result<Bytes, Status> {
    let mut message = decode(encoded)?;
    change(&mut message);
    Ok(message.encode_to_vec().into())
}

impl Namespace {
    pub(super) fn rewrite_request(&self, method: &str, encoded: Bytes) -> Result<Bytes, Status> {
        let leader = |leader: &mut Option<LeaderKey>| {
            leader
                .iter_mut()
                .flat_map(|it| [&mut it.name, &mut it.key])
                .for_each(|key| self.add_prefix(key));
        };
        match method {
            _ if self.0.is_empty() => Ok(encoded),
            "Range" | "RangeStream" => rewrite_message(encoded, |it: &mut RangeRequest| {
                self.prefix_range(&mut it.key, &mut it.range_end)
            }),
            "Put" => rewrite_message(encoded, |it: &mut PutRequest| {
                self.prefix_range(&mut it.key, &mut Bytes::new())
            }),
            "DeleteRange" => rewrite_message(encoded, |it: &mut DeleteRangeRequest| {
                self.prefix_range(&mut it.key, &mut it.range_end)
            }),
            "Txn" => rewrite_message(encoded, |txn| self.prefix_txn(txn)),
            "Watch" => rewrite_message(encoded, |it: &mut WatchRequest| {
                if let Some(RequestUnion::CreateRequest(create)) = &mut it.request_union {
                    self.add_prefix(&mut create.key);
                    self.prefix_range_end(&mut create.range_end);
                }
            }),
            "Lock" => {
                rewrite_message(encoded, |it: &mut LockRequest| self.add_prefix(&mut it.name))
            }
            "Unlock" => {
                rewrite_message(encoded, |it: &mut UnlockRequest| self.add_prefix(&mut it.key))
            }
            "Campaign" => {
                rewrite_message(encoded, |it: &mut CampaignRequest| self.add_prefix(&mut it.name))
            }
            "Leader" | "Observe" => {
                rewrite_message(encoded, |it: &mut LeaderRequest| self.add_prefix(&mut it.name))
            }
            "Proclaim" => {
                rewrite_message(encoded, |it: &mut ProclaimRequest| leader(&mut it.leader))
            }
            "Snapshot" => {
                let text = "a snapshot contains the keys outside the proxy's --namespace; save it \
                            from a member";
                Err(Status::new(Code::PermissionDenied, text))
            }
            "Resign" => rewrite_message(encoded, |it: &mut ResignRequest| leader(&mut it.leader)),
            _ => Ok(encoded),
        }
    }

    pub(super) fn rewrite_response(&self, method: &str, encoded: Bytes) -> Result<Bytes, Status> {
        match method {
            _ if self.0.is_empty() => Ok(encoded),
            "Range" => {
                rewrite_message(encoded, |it: &mut RangeResponse| self.strip_all(&mut it.kvs))
            }
            "RangeStream" => rewrite_message(encoded, |it: &mut RangeStreamResponse| {
                self.strip_all(it.range_response.iter_mut().flat_map(|range| &mut range.kvs))
            }),
            "Put" => {
                rewrite_message(encoded, |it: &mut PutResponse| self.strip_all(&mut it.prev_kv))
            }
            "DeleteRange" => rewrite_message(encoded, |it: &mut DeleteRangeResponse| {
                self.strip_all(&mut it.prev_kvs)
            }),
            "Txn" => rewrite_message(encoded, |txn| self.strip_txn(txn)),
            "Watch" => rewrite_message(encoded, |it: &mut WatchResponse| {
                self.strip_all(
                    it.events
                        .iter_mut()
                        .flat_map(|event| [&mut event.kv, &mut event.prev_kv])
                        .flatten(),
                )
            }),
            "LeaseTimeToLive" => rewrite_message(encoded, |it: &mut LeaseTimeToLiveResponse| {
                it.keys.retain_mut(|key| self.strip_prefix(key))
            }),
            "Lock" => {
                rewrite_message(encoded, |it: &mut LockResponse| _ = self.strip_prefix(&mut it.key))
            }
            "Campaign" => rewrite_message(encoded, |it: &mut CampaignResponse| {
                it.leader
                    .iter_mut()
                    .flat_map(|it| [&mut it.name, &mut it.key])
                    .for_each(|key| _ = self.strip_prefix(key));
            }),
            "Leader" | "Observe" => {
                rewrite_message(encoded, |it: &mut LeaderResponse| self.strip_all(&mut it.kv))
            }
            _ => Ok(encoded),
        }
    }

    fn add_prefix(&self, key: &mut Bytes) {
        *key = [&self.0[..], key].concat().into();
    }

    /// Prefixes a key range. An empty key without a range end stays empty, so that the member
    /// rejects it.
    fn prefix_range(&self, key: &mut Bytes, end: &mut Bytes) {
        if !key.is_empty() || !end.is_empty() {
            self.add_prefix(key);
        }
        self.prefix_range_end(end);
    }

    fn prefix_range_end(&self, end: &mut Bytes) {
        match (&end[..], &self.0[..]) {
            ([], _) => {}
            // `last + 1` cannot overflow, because the prefix is UTF-8, which never contains the
            // byte 255.
            ([0], [first @ .., last]) => *end = [first, &[last + 1]].concat().into(),
            _ => self.add_prefix(end),
        }
    }

    fn prefix_txn(&self, txn: &mut TxnRequest) {
        txn.compare.iter_mut().for_each(|it| self.prefix_range(&mut it.key, &mut it.range_end));
        for request in txn.success.iter_mut().chain(&mut txn.failure).flat_map(|op| &mut op.request)
        {
            match request {
                Request::RequestRange(it) => self.prefix_range(&mut it.key, &mut it.range_end),
                Request::RequestPut(it) => self.prefix_range(&mut it.key, &mut Bytes::new()),
                Request::RequestDeleteRange(it) => {
                    self.prefix_range(&mut it.key, &mut it.range_end)
                }
                Request::RequestTxn(nested) => self.prefix_txn(nested),
            }
        }
    }

    /// Removes the prefix from `key`, and returns whether the key was in the namespace.
    fn strip_prefix(&self, key: &mut Bytes) -> bool {
        key.starts_with(&self.0).then(|| key.advance(self.0.len())).is_some()
    }

    fn strip_all<'a>(&self, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
        kvs.into_iter().for_each(|kv| _ = self.strip_prefix(&mut kv.key));
    }

    fn strip_txn(&self, txn: &mut TxnResponse) {
        for response in txn.responses.iter_mut().flat_map(|op| &mut op.response) {
            match response {
                Response::ResponseRange(it) => self.strip_all(&mut it.kvs),
                Response::ResponsePut(it) => self.strip_all(&mut it.prev_kv),
                Response::ResponseDeleteRange(it) => self.strip_all(&mut it.prev_kvs),
                Response::ResponseTxn(nested) => self.strip_txn(nested),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_core::rpcs;

    use super::*;

    /// An RPC that is passed through unchanged would reach keys outside the namespace.
    #[test]
    fn every_rpc_that_names_keys_is_rewritten() {
        const SERVICES: [&str; 4] =
            ["etcdserverpb.KV", "etcdserverpb.Watch", "v3lockpb.Lock", "v3electionpb.Election"];
        let namespace = Namespace(Bytes::from_static(b"app/"));
        // Only a request that is rewritten gets decoded, and so fails on invalid protobuf.
        let is_passed_through =
            |name| namespace.rewrite_request(name, Bytes::from_static(b"\xff")).is_ok();
        let passed_through: Vec<&str> = rpcs::ALL
            .iter()
            .filter(|rpc| SERVICES.contains(&rpc.service) && is_passed_through(rpc.name))
            .map(|rpc| rpc.name)
            .collect();
        assert_eq!(passed_through, ["Compact"], "add the others to `rewrite_request`");
    }
}
