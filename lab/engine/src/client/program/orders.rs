//! An application that stores numbered orders, and checks that no acknowledged order is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::{Compare, TxnRequest};
use coracle_core::platform::step::StepRuntime;
use coracle_ctl::client::{Client, RpcError};
use futures_util::future::select;
use openraft_rt::AsyncRuntime;

use super::watch::WatchRange;
use super::{ProgramEnv, put_request, session};
use crate::protocol::ClientStatus;

/// The time between two orders.
const INTERVAL: Duration = Duration::from_secs(2);
/// If an order takes longer than this to be acknowledged, the application's status is `Slow` rather
/// than `Served`.
const SLOW_THRESHOLD: Duration = Duration::from_millis(300);
/// After this many orders, the application keeps rewriting the last one.
const ORDERS_MAX: u32 = 2_000;
/// The TTL of the lease for the application's lock, in seconds.
const LOCK_TTL: i64 = 10;
const PRODUCT_NAMES: [&str; 5] = ["lamps", "chairs", "cups", "books", "plants"];

/// Writes orders under `prefix`. With `lock`, it writes only while it holds this lock.
pub(super) async fn run<T>(host: &ProgramEnv, prefix: &str, lock: Option<&str>) -> T {
    loop {
        let Some(name) = lock else {
            write_orders(host, prefix, None).await;
            continue;
        };
        let lease = session::grant(host, LOCK_TTL).await;
        let mut expiry: session::LeaseExpiry<'_> =
            Box::pin(session::keep_alive(host, lease, LOCK_TTL));
        host.print(format!("waiting for the lock {name}"));
        if let Some(queue_key) = session::acquire(host, name, &host.name, lease, &mut expiry).await
        {
            select(Box::pin(write_orders(host, prefix, Some(queue_key.exists()))), expiry).await;
            host.report_failure(ClientStatus::Failing, format!("lost the lock {name}"));
        }
        super::sleep_before_retry().await;
    }
}

/// Writes and verifies orders until the fencing comparison `fence` fails.
async fn write_orders(host: &ProgramEnv, prefix: &str, fence: Option<Compare>) {
    loop {
        let number = ORDERS_MAX.min(host.state.borrow().acknowledged_orders + 1);
        let (key, value) = order(prefix, number);
        let request = TxnRequest {
            compare: fence.iter().cloned().collect(),
            success: vec![OpRequest::RequestPut(put_request(&key, &value, 0)).into()],
            failure: vec![],
        };
        let (client, started) = (host.client(), host.now());
        let written = match fence {
            Some(_) => {
                host.with_timeout(client.txn(request)).await.map(|response| response.succeeded)
            }
            None => host.with_timeout(client.put(put_request(&key, &value, 0))).await.map(|_| true),
        };
        let took = host.now() - started;
        let millis = took.as_millis();
        let is_good = match written {
            Ok(false) => return,
            Ok(true) => {
                host.state.borrow_mut().acknowledged_orders = number;
                host.print(format!("order {number} confirmed in {millis} ms"));
                took <= SLOW_THRESHOLD
            }
            Err(ref error) => {
                host.print(format!("order {number} failed: {}", error.message));
                false
            }
        };
        let status = if written.is_ok() { ClientStatus::Slow } else { ClientStatus::Failing };
        // The status stays `Lost` until a check finds the missing orders again.
        let is_lost = host.state.borrow().status == ClientStatus::Lost;
        if !is_good && !is_lost {
            host.report_unhealthy(status);
        }
        match missing_orders(host, prefix).await.as_deref() {
            Ok([]) if is_good => host.report_success(),
            Ok([]) => host.report_unhealthy(status),
            Ok(all @ [first, ..]) => {
                let line = format!("confirmed orders lost: {}, first order {first}", all.len());
                host.report_failure(ClientStatus::Lost, line);
            }
            Err(_) if is_lost || !is_good => {}
            Err(error) => {
                host.report_failure(
                    ClientStatus::Failing,
                    format!("cannot read: {}", error.message),
                );
            }
        }
        StepRuntime::sleep(INTERVAL).await;
    }
}

/// The key and the value of an order.
fn order(prefix: &str, number: u32) -> (String, String) {
    let goods = PRODUCT_NAMES[number as usize % PRODUCT_NAMES.len()];
    (format!("{prefix}{number:04}"), format!("{} {goods}", number % 7 + 2))
}

/// The numbers of the acknowledged orders that a linearizable read does not find with their values.
async fn missing_orders(host: &ProgramEnv, prefix: &str) -> Result<Vec<u32>, RpcError> {
    let found =
        host.with_timeout(host.client().range(WatchRange::with_prefix(prefix).request())).await?;
    let stored: BTreeSet<_> = found.kvs.iter().map(|kv| (&kv.key[..], &kv.value[..])).collect();
    let is_missing = |number: &u32| {
        let (key, value) = order(prefix, *number);
        !stored.contains(&(key.as_bytes(), value.as_bytes()))
    };
    Ok((1..=host.state.borrow().acknowledged_orders).filter(is_missing).collect())
}
