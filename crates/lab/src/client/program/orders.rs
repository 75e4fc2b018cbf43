//! An application that stores numbered orders, and checks that no confirmed order is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::{Compare, TxnRequest};
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::future::select;
use openraft_rt::AsyncRuntime;

use super::watch::Range;
use super::{Host, op, put, session};
use crate::protocol::ClientStatus;

/// The time between two orders.
const INTERVAL: Duration = Duration::from_secs(2);
/// An order that takes longer is confirmed, but the application does not count as served.
const SLOW: Duration = Duration::from_millis(300);
/// After this number of orders, the application writes the last one again and again.
const ORDERS_MAX: u32 = 2_000;
/// The time to live of the lease with which it holds a lock, in seconds.
const TTL: i64 = 10;
const GOODS: [&str; 5] = ["lamps", "chairs", "cups", "books", "plants"];

/// Writes orders below `prefix`. With `lock`, it writes only while it holds this lock.
pub(super) async fn run<T>(host: &Host, prefix: &str, lock: Option<&str>) -> T {
    loop {
        let Some(name) = lock else {
            sell(host, prefix, None).await;
            continue;
        };
        let lease = session::grant(host, TTL).await;
        let mut gone: session::Gone<'_> = Box::pin(session::keep_alive(host, lease, TTL));
        host.say(format!("waiting for the lock {name}"));
        if let Some(place) = session::place(host, name, &host.name, lease, &mut gone).await {
            select(Box::pin(sell(host, prefix, Some(place.is_there()))), gone).await;
            host.fails(ClientStatus::Failing, format!("lost the lock {name}"));
        }
        super::pause().await;
    }
}

/// Writes and checks orders until the condition `fence` is false.
async fn sell(host: &Host, prefix: &str, fence: Option<Compare>) {
    loop {
        let number = ORDERS_MAX.min(host.notebook.borrow().confirmed + 1);
        let (key, value) = order(prefix, number);
        let request = TxnRequest {
            compare: fence.iter().cloned().collect(),
            success: vec![op(OpRequest::RequestPut(put(&key, &value, 0)))],
            failure: vec![],
        };
        let (client, begun) = (host.client(), host.now());
        let written = match fence {
            Some(_) => host.within(client.txn(request)).await.map(|answer| answer.succeeded),
            None => host.within(client.put(put(&key, &value, 0))).await.map(|_| true),
        };
        let took = host.now() - begun;
        let millis = took.as_millis();
        let is_good = match written {
            Ok(false) => return,
            Ok(true) => {
                host.notebook.borrow_mut().confirmed = number;
                host.say(format!("order {number} confirmed in {millis} ms"));
                took <= SLOW
            }
            Err(ref error) => {
                host.say(format!("order {number} failed: {}", error.message));
                false
            }
        };
        let status = if written.is_ok() { ClientStatus::Slow } else { ClientStatus::Failing };
        // A known loss remains the status until a check shows that the orders are back.
        let is_lost = host.notebook.borrow().status == ClientStatus::Lost;
        if !is_good && !is_lost {
            host.doubts(status);
        }
        match missing(host, prefix).await.as_deref() {
            Ok([]) if is_good => host.succeeds(),
            Ok([]) => host.doubts(status),
            Ok(all @ [first, ..]) => {
                let line = format!("confirmed orders lost: {}, first order {first}", all.len());
                host.fails(ClientStatus::Lost, line);
            }
            Err(_) if is_lost || !is_good => {}
            Err(error) => {
                host.fails(ClientStatus::Failing, format!("cannot read: {}", error.message));
            }
        }
        StepRuntime::sleep(INTERVAL).await;
    }
}

/// The key and the value of an order.
fn order(prefix: &str, number: u32) -> (String, String) {
    let goods = GOODS[number as usize % GOODS.len()];
    (format!("{prefix}{number:04}"), format!("{} {goods}", number % 7 + 2))
}

/// The numbers of the confirmed orders that a linearizable read does not find with their values.
async fn missing(host: &Host, prefix: &str) -> Result<Vec<u32>, RpcError> {
    let found = host.within(host.client().range(Range::below(prefix).request())).await?;
    let stored: BTreeSet<_> = found.kvs.iter().map(|kv| (&kv.key[..], &kv.value[..])).collect();
    let is_missing = |number: &u32| {
        let (key, value) = order(prefix, *number);
        !stored.contains(&(key.as_bytes(), value.as_bytes()))
    };
    Ok((1..=host.notebook.borrow().confirmed).filter(is_missing).collect())
}
