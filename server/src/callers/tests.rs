//! Tests limits and admission queues without a node. The rates are so low that elapsed time is
//! irrelevant.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{CallerId, CallerState, DisconnectResult};
use coracle_core::api::v3electionpb::{LeaderKey, ProclaimRequest};
use coracle_core::error::Error;
use coracle_core::rpcs::Cost;
use coracle_net::socket::RemoteInfo;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, try_join_all};

use super::admission_queue::{QueueEntry, WorkKind};
use super::request_class::RequestKind;
use super::window::{MIN_UNCONTENDED_BYTES, WriteWindow};
use super::*;
use crate::scheduling::ConnectionControl;

const GRANT: RequestKind = RequestKind::Grant { lease: 5 };

fn callers_with_rules(rules: &str) -> Arc<Callers> {
    let callers = Arc::new(Callers::new(None, Duration::from_secs(600)));
    set_rules(&callers, rules);
    callers
}

fn set_rules(callers: &Callers, rules: &str) {
    callers.apply_rules(&rules::parse(&format!("limits: [{rules}]")).unwrap());
}

/// Opens a connection from the address 127.0.0.0 plus `host`.
fn connect(callers: &Arc<Callers>, host: u32) -> Arc<ClientConnection> {
    let address = IpAddr::V4(Ipv4Addr::from_bits((127 << 24) + host));
    let remote = RemoteInfo { address: Some((address, 1).into()), ..RemoteInfo::default() };
    ClientConnection::open(callers, &remote, Arc::new(ConnectionControl::new(Some(address))))
}

fn call(
    client_connection: &ClientConnection,
    kind: RequestKind,
    bytes: u64,
) -> BoxFuture<'static, Result<Permit, Error>> {
    let session = client_connection.cached_session(None);
    Box::pin(async move {
        let mut permit = Permit::default();
        permit.acquire(session, RequestClass { kind, bytes }).await.map(|()| permit)
    })
}

#[derive(Debug, PartialEq)]
enum Admission {
    Admitted,
    Queued,
    Rejected,
}

fn admission(client_connection: &ClientConnection, kind: RequestKind) -> Admission {
    match call(client_connection, kind, 10).now_or_never() {
        Some(Ok(_)) => Admission::Admitted,
        None => Admission::Queued,
        Some(Err(error)) => {
            assert_eq!(error, Error::RequestTooManyRequests);
            Admission::Rejected
        }
    }
}

fn only_caller(callers: &Callers) -> CallerState {
    let [only] = callers.list(&CallerId::default(), 9).callers.try_into().unwrap();
    only
}

#[test]
fn an_invalid_file_is_rejected_with_the_line_number() {
    for (line, cause) in [
        ("    request-per-second: 5", "unknown field `request-per-second`"),
        ("    requests-per-second: 0", "is not a number from"),
        ("    requests-per-second: NaN", "is not a number from"),
        ("    watchers:", "is not a whole number"),
        ("    watchers: -1", "is not a whole number"),
        ("    bytes-per-second: 5Mb", "is not a size"),
        ("    address: 192.0.2.0/33", "is not an IP address"),
        ("    address: '::ffff:192.0.2.1'", "write an IPv4 address"),
        ("    certificate: ''", "is not a name"),
        ("  - watchers: 5", "a rule needs"),
        ("mode: dry", "is not `enforce` or `report`"),
        ("\twatchers: 5", "tab"),
    ] {
        let error = rules::parse(&format!("limits:\n  - user: a\n{line}\n")).unwrap_err();
        assert!(error.contains(cause) && error.contains("at line 3"), "{line}: {error}");
    }
    for cut in ["", "limits:\n", "mode: report\n", "limit"] {
        assert!(rules::parse(cut).unwrap_err().contains("at line 1"), "{cut}");
    }
    let saved = "\u{feff}limits:\r\n- user: 007 # a comment\r\n  bytes-per-second: 1.5 MiB\r\n";
    assert_eq!(rules::parse(saved).unwrap()[0].title(), "user 007");
}

#[test]
fn the_example_in_the_manual_is_valid() {
    let page = include_str!("../../../docs/operations/limits.md");
    let example = page.split("```").find_map(|block| block.strip_prefix("yaml")).unwrap();
    let rules = rules::parse(example).unwrap();
    assert_eq!(rules.len(), 3);
    assert!(unused_rules::unmatchable_rules(&rules, false).is_empty());
}

#[tokio::test]
async fn first_matching_rule_applies_and_is_shared_unless_per_caller() {
    let callers = callers_with_rules(
        "{address: 127.0.0.1}, {address: 127.0.0.0/30, requests-per-second: 0.001}, \
         {address: '*', per-caller: true, requests-per-second: 0.001}",
    );
    let admissions = [1, 1, 2, 3, 8, 9, 9].map(|host| {
        callers.tick(1);
        admission(&connect(&callers, host), RequestKind::Read) == Admission::Admitted
    });
    assert_eq!(admissions, [true, true, true, false, true, true, false]);
}

#[tokio::test]
async fn rate_limit_queue_is_bounded_and_picks_up_rule_changes() {
    let callers = callers_with_rules("{address: '*', bytes-per-second: 1}");
    let client_connection = connect(&callers, 1);
    call(&client_connection, RequestKind::List, 0).await.unwrap().record_success(&|| 1_000_000);
    let mut waiting = try_join_all(
        [10 << 20; 4].map(|bytes| call(&client_connection, RequestKind::Other, bytes)),
    );
    assert!((&mut waiting).now_or_never().is_none(), "the response is charged");
    assert_eq!(admission(&connect(&callers, 2), RequestKind::Write), Admission::Queued);
    assert_eq!(admission(&client_connection, RequestKind::Write), Admission::Rejected);
    for kind in [
        RequestKind::Login,
        RequestKind::Unlock,
        RequestKind::Revoke { lease: 1 },
        RequestKind::Monitoring,
    ] {
        assert_eq!(admission(&client_connection, kind), Admission::Admitted);
    }
    set_rules(&callers, "");
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn report_mode_delays_and_rejects_nothing() {
    let rule =
        "{address: '*', mode: report, requests-per-second: 0.001, connections: 0, leases: 0}";
    let callers = callers_with_rules(rule);
    let client_connection = connect(&callers, 1);
    assert_eq!(
        [admission(&client_connection, GRANT), admission(&client_connection, RequestKind::Read)],
        [Admission::Admitted, Admission::Admitted]
    );
    let counts =
        |effects: &budget::EffectCounts| effects.rejected.each_ref().map(|it| it.load(Relaxed));
    assert_eq!(counts(&callers.totals.reported), [1, 0, 0, 1, 0, 1]);
    assert_eq!(counts(&callers.totals.enforced), [0; 6]);
}

#[tokio::test]
async fn lowering_a_limit_revokes_nothing_but_counts_existing_resources() {
    let callers = callers_with_rules("");
    let [first, second] = [1, 1].map(|host| connect(&callers, host));
    call(&first, GRANT, 0).await.unwrap().record_success(&|| 0);
    set_rules(&callers, "{address: '*', connections: 1, leases: 1}");
    assert_eq!(admission(&second, RequestKind::Read), Admission::Admitted);
    assert_eq!(admission(&second, GRANT), Admission::Rejected);
    let third = connect(&callers, 1);
    assert_eq!(admission(&third, RequestKind::Read), Admission::Rejected);
    call(&third, RequestKind::Revoke { lease: 5 }, 0).await.unwrap().record_success(&|| 0);
    assert_eq!(only_caller(&callers).connections, 3);
    drop([first, second]);
    assert_eq!(admission(&third, GRANT), Admission::Admitted);
    assert_eq!(only_caller(&callers).connections, 1);
}

#[tokio::test]
async fn a_lease_grant_counts_even_if_its_client_disconnects() {
    let callers = callers_with_rules("{address: '*', leases: 1}");
    let client_connection = connect(&callers, 1);
    call(&client_connection, GRANT, 0).await.unwrap().record_failure(&Error::LeaseTTLTooLarge);
    assert_eq!(
        [admission(&client_connection, GRANT), admission(&client_connection, GRANT)],
        [Admission::Admitted, Admission::Rejected]
    );
    let account = &callers.all_accounts()[0];
    account.prune_leases(|_| true);
    assert_eq!(only_caller(&callers).leases, 1);
    account.prune_leases(|_| false);
    assert_eq!(admission(&client_connection, GRANT), Admission::Admitted);
}

#[tokio::test]
async fn excess_connections_are_closed_unless_they_renew_or_log_in() {
    let callers = callers_with_rules("{address: '*', connections: 1}");
    let links = [1; 8].map(|host| connect(&callers, host));
    links[1].cached_session(None).unwrap().keep_open_for(Duration::from_secs(600));
    let _login = call(&links[2], RequestKind::Login, 0).await;
    let _probe = call(&links[3], RequestKind::Monitoring, 0).await;
    callers.close_excess_connections(tokio::time::Instant::now() + connection::EXCESS_GRACE);
    let closed =
        links.map(|client_connection| client_connection.control.close_token.is_cancelled());
    assert_eq!(closed, [false, false, false, true, false, false, false, false]);
}

#[test]
fn listing_reports_watcher_counts_and_the_watcher_limit() {
    let callers = callers_with_rules("{address: '*', watchers: 5000}");
    let _streams = [999, 1_000, 1_500].map(|count| {
        let client_connection = connect(&callers, 1);
        let mut watchers = WatcherPermits::new(client_connection.cached_session(None));
        (0..count).for_each(|_| watchers.add().unwrap());
        (watchers, client_connection)
    });
    let state = only_caller(&callers);
    assert_eq!(state.watchers, 3_499);
    assert_eq!(state.crowded_watchers, 2_500);
    assert_eq!(state.allowed.watchers, Some(5_000));
}

#[test]
fn a_shared_connection_stays_open_for_its_other_users() {
    let callers = callers_with_rules("");
    let [shared, own] = [1, 2].map(|host| connect(&callers, host));
    let [alice, bob] = ["alice", "bob"].map(|name| shared.session_of(name.into(), name.into()));
    own.session_of("alice".into(), "token".into());
    let ended = callers.disconnect(&CallerId { user: "alice".into(), ..CallerId::default() }, None);
    assert_eq!(ended, DisconnectResult { connections: 1, shared_connections: 1, watchers: 0 });
    assert!(alice.cancellation.is_cancelled() && own.control.close_token.is_cancelled());
    assert!(!bob.cancellation.is_cancelled() && !shared.control.close_token.is_cancelled());
}

#[tokio::test]
async fn the_account_table_stays_bounded_with_100_000_callers() {
    let callers =
        callers_with_rules("{address: '*', per-caller: true, requests-per-second: 0.001}");
    for host in 1..=100_000 {
        assert_eq!(admission(&connect(&callers, host), RequestKind::Read), Admission::Admitted);
        if host % 10_000 == 0 {
            callers.tick(1);
            assert_eq!(callers.all_accounts().len(), maintenance::MAX_DISCONNECTED_CALLERS);
        }
    }
    assert!(callers.connections.lock().is_empty());
}

#[tokio::test]
async fn a_flood_of_writes_waits_and_other_writes_overtake_it() {
    let callers = callers_with_rules("");
    let [flood, same_caller, other] = [1, 1, 2].map(|host| connect(&callers, host));
    let take = |client_connection: &ClientConnection, cost| {
        QueueEntry::enqueue(client_connection.cached_session(None).unwrap(), WorkKind::Write, cost)
    };
    let mut flooding = Vec::from_iter((0..100).map(|_| take(&flood, 1 << 20)));
    let running = flooding.iter().filter(|entry| !entry.must_wait()).count();
    assert_eq!((running as u64) << 20, WriteWindow::new().bytes);
    assert!(!take(&other, 3_000).must_wait());
    let mut small = take(&same_caller, 3_000);
    assert!(small.wait().now_or_never().is_none());
    flooding.remove(0);
    assert!(matches!(small.wait().now_or_never(), Some(Ok(_))));
    flooding.reverse();
    drop(flooding);
    assert!(!take(&flood, 1 << 30).must_wait(), "cancelled writes leave nothing behind");
}

#[tokio::test]
async fn a_connections_small_writes_are_admitted_as_a_batch() {
    let callers = callers_with_rules("");
    let links = [1; 2].map(|host| connect(&callers, host));
    let take = |client_connection: &ClientConnection, cost| {
        QueueEntry::enqueue(client_connection.cached_session(None).unwrap(), WorkKind::Write, cost)
    };
    let _most = take(&links[0], WriteWindow::new().bytes - 1);
    let last = take(&links[0], 3_000);
    let mut waiting =
        [0, 1].repeat(5).into_iter().map(|at| take(&links[at], 3_000)).collect::<Vec<_>>();
    drop(last);
    let admitted = waiting.iter_mut().map(|entry| entry.wait().now_or_never().is_some());
    assert_eq!(Vec::from_iter(admitted), [true, false].repeat(5));
}

#[tokio::test]
async fn the_write_window_is_large_only_with_a_single_client() {
    let callers = callers_with_rules("");
    let links = [1, 1, 2].map(|host| connect(&callers, host));
    let count = |index: usize, cost| links[index].cached_session(None).unwrap().count_call(cost);
    let is_large = || {
        let mut limit = 0;
        callers.writes.update_window(|window| limit = window.limit());
        limit == MIN_UNCONTENDED_BYTES
    };
    let after = |costs: &[u64], peer: ClientTraffic| {
        costs.iter().enumerate().for_each(|(index, cost)| count(index, *cost));
        callers.update_contention(vec![peer]);
        is_large()
    };
    assert!(!after(&[900, 900, 900], ClientTraffic::Idle), "another caller");
    assert!(!after(&[900, 9], ClientTraffic::Idle), "a quiet connection");
    assert!(after(&[9], ClientTraffic::Idle));
    assert!(!after(&[900], callers.traffic()), "a quiet connection at another member");
    assert!(after(&[900, 500], callers.traffic()));
    count(0, 1);
    assert!(is_large());
    count(2, 1);
    assert!(!is_large());
}

#[test]
fn the_window_grows_with_the_round_trip_time() {
    // Simulates a cluster that applies 100 MB/s.
    let settled = |round_trip: Duration| {
        let mut window = WriteWindow::new();
        window.adjust(100, round_trip);
        window.adjust(100, Duration::from_secs(5));
        for _ in 0..20 {
            window.adjust(window.bytes, round_trip.max(Duration::from_micros(window.bytes / 100)));
        }
        window.bytes
    };
    assert!(settled(Duration::from_millis(1)) < 1_500_000);
    assert!((15_000_000..60_000_000).contains(&settled(Duration::from_millis(150))));
}

#[tokio::test]
async fn a_health_check_is_charged_if_its_response_is_large() {
    let callers = callers_with_rules("{address: '*', bytes-per-second: 1}");
    let client_connection = connect(&callers, 1);
    let check =
        call(&client_connection, RequestKind::HealthKey { revision: 0, has_value: true }, 8);
    check.await.unwrap().record_success(&|| 1_000_000);
    assert_eq!(admission(&client_connection, RequestKind::Read), Admission::Queued);
}

#[tokio::test]
async fn a_full_login_queue_rejects_a_flood_but_accepts_a_new_caller() {
    let callers = callers_with_rules("");
    let [burst, other] = [1, 2].map(|host| connect(&callers, host));
    let mut waiting = Vec::new();
    let mut running = Vec::new();
    for bytes in [10; 5_000].into_iter().chain([60 << 20]) {
        let mut login = call(&burst, RequestKind::Login, bytes);
        match (&mut login).now_or_never() {
            Some(permit) => running.push(permit.unwrap()),
            None => waiting.push(login),
        }
    }
    assert_eq!(admission(&burst, RequestKind::Login), Admission::Rejected);
    assert_eq!(admission(&other, RequestKind::Password), Admission::Queued);
    assert!(callers.admit_console_login(None, 10).now_or_never().is_none());
    waiting.pop();
    assert_eq!(admission(&burst, RequestKind::Login), Admission::Queued);
}

#[tokio::test]
async fn a_lock_call_counts_as_a_watcher_until_it_completes() {
    let callers = callers_with_rules("{address: '*', watchers: 1}");
    let client_connection = connect(&callers, 1);
    let waiter = call(&client_connection, RequestKind::Lock, 0).await.unwrap();
    assert_eq!(admission(&client_connection, RequestKind::Lock), Admission::Rejected);
    waiter.record_success(&|| 0);
    assert_eq!(admission(&client_connection, RequestKind::Lock), Admission::Admitted);
}

#[tokio::test]
async fn proclaim_without_a_lease_does_not_block_the_lease_grant() {
    let callers = callers_with_rules("");
    let client_connection = connect(&callers, 1);
    let mut request = ProclaimRequest { leader: Some(LeaderKey::default()), ..Default::default() };
    let _proclaiming = call(
        &client_connection,
        RequestClass::classify(Cost::ByRequest, &mut request, 0).kind,
        1 << 30,
    )
    .await
    .unwrap();
    call(&client_connection, GRANT, 0).await.unwrap();
}
