//! Tests limits and lanes without a node. The rates are so low that time plays no part.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering::Relaxed;

use coracle_api::console::{CallerState, Disconnected, Who};
use coracle_core::api::v3electionpb::{LeaderKey, ProclaimRequest};
use coracle_core::error::Error;
use coracle_core::rpcs::Cost;
use coracle_net::socket::Remote;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, try_join_all};

use super::demand::Kind;
use super::lane::{Ticket, Work};
use super::window::{SMALLEST_ALONE, Window};
use super::*;
use crate::scheduling::Control;

const GRANT: Kind = Kind::Grant { lease: 5 };

fn with_rules(rules: &str) -> Arc<Callers> {
    let callers = Arc::new(Callers::new(None, Duration::from_secs(600)));
    change(&callers, rules);
    callers
}

fn change(callers: &Callers, rules: &str) {
    callers.apply(&rules::parse(&format!("limits: [{rules}]")).unwrap());
}

/// A connection from 127.0.0.0 plus `host`.
fn connect(callers: &Arc<Callers>, host: u32) -> Arc<Link> {
    let address = IpAddr::V4(Ipv4Addr::from_bits((127 << 24) + host));
    let remote = Remote { address: Some((address, 1).into()), ..Remote::default() };
    Link::open(callers, &remote, Arc::new(Control::new(Some(address))))
}

fn call(link: &Link, kind: Kind, bytes: u64) -> BoxFuture<'static, Result<Pass, Error>> {
    let session = link.known_session(None);
    Box::pin(async move {
        let mut pass = Pass::default();
        pass.enter(session, Demand { kind, bytes }).await.map(|()| pass)
    })
}

#[derive(Debug, PartialEq)]
enum Fate {
    Passes,
    Waits,
    IsRefused,
}

fn fate(link: &Link, kind: Kind) -> Fate {
    match call(link, kind, 10).now_or_never() {
        Some(Ok(_)) => Fate::Passes,
        None => Fate::Waits,
        Some(Err(error)) => {
            assert_eq!(error, Error::RequestTooManyRequests);
            Fate::IsRefused
        }
    }
}

fn only_caller(callers: &Callers) -> CallerState {
    let [only] = callers.list(&Who::default(), 9).callers.try_into().unwrap();
    only
}

#[test]
fn a_wrong_file_is_refused_with_its_line() {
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
fn the_manuals_file_is_valid() {
    let page = include_str!("../../../docs/operations/limits.md");
    let example = page.split("```").find_map(|block| block.strip_prefix("yaml")).unwrap();
    let rules = rules::parse(example).unwrap();
    assert_eq!(rules.len(), 3);
    assert!(unused::by_content(&rules, false).is_empty());
}

#[tokio::test]
async fn the_first_rule_applies_and_its_callers_share_it_unless_it_is_per_caller() {
    let callers = with_rules(
        "{address: 127.0.0.1}, {address: 127.0.0.0/30, requests-per-second: 0.001}, \
         {address: '*', per-caller: true, requests-per-second: 0.001}",
    );
    let fates = [1, 1, 2, 3, 8, 9, 9].map(|host| {
        callers.tick(1);
        fate(&connect(&callers, host), Kind::Read) == Fate::Passes
    });
    assert_eq!(fates, [true, true, true, false, true, true, false]);
}

#[tokio::test]
async fn a_waiting_call_follows_a_new_rule_and_the_queue_has_a_bound() {
    let callers = with_rules("{address: '*', bytes-per-second: 1}");
    let link = connect(&callers, 1);
    call(&link, Kind::List, 0).await.unwrap().answered(&|| 1_000_000);
    let mut waiting = try_join_all([10 << 20; 4].map(|bytes| call(&link, Kind::Other, bytes)));
    assert!((&mut waiting).now_or_never().is_none(), "the response is charged");
    assert_eq!(fate(&connect(&callers, 2), Kind::Write), Fate::Waits);
    assert_eq!(fate(&link, Kind::Write), Fate::IsRefused);
    for kind in [Kind::Login, Kind::Unlock, Kind::Revoke { lease: 1 }, Kind::Monitoring] {
        assert_eq!(fate(&link, kind), Fate::Passes);
    }
    change(&callers, "");
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn a_report_delays_and_refuses_nothing() {
    let rule =
        "{address: '*', mode: report, requests-per-second: 0.001, connections: 0, leases: 0}";
    let callers = with_rules(rule);
    let link = connect(&callers, 1);
    assert_eq!([fate(&link, GRANT), fate(&link, Kind::Read)], [Fate::Passes, Fate::Passes]);
    let counts = |effects: &budget::Effects| effects.refused.each_ref().map(|it| it.load(Relaxed));
    assert_eq!(counts(&callers.totals.reported), [1, 0, 0, 1, 0, 1]);
    assert_eq!(counts(&callers.totals.enforced), [0; 6]);
}

#[tokio::test]
async fn a_lower_limit_ends_nothing_and_counts_what_exists() {
    let callers = with_rules("");
    let [first, second] = [1, 1].map(|host| connect(&callers, host));
    call(&first, GRANT, 0).await.unwrap().answered(&|| 0);
    change(&callers, "{address: '*', connections: 1, leases: 1}");
    assert_eq!(fate(&second, Kind::Read), Fate::Passes);
    assert_eq!(fate(&second, GRANT), Fate::IsRefused);
    let third = connect(&callers, 1);
    assert_eq!(fate(&third, Kind::Read), Fate::IsRefused);
    call(&third, Kind::Revoke { lease: 5 }, 0).await.unwrap().answered(&|| 0);
    assert_eq!(only_caller(&callers).connections, 3);
    drop([first, second]);
    assert_eq!(fate(&third, GRANT), Fate::Passes);
    assert_eq!(only_caller(&callers).connections, 1);
}

#[tokio::test]
async fn a_grant_counts_although_its_client_has_left() {
    let callers = with_rules("{address: '*', leases: 1}");
    let link = connect(&callers, 1);
    call(&link, GRANT, 0).await.unwrap().failed(&Error::LeaseTTLTooLarge);
    assert_eq!([fate(&link, GRANT), fate(&link, GRANT)], [Fate::Passes, Fate::IsRefused]);
    let account = &callers.all_accounts()[0];
    account.check_leases(|_| true);
    assert_eq!(only_caller(&callers).leases, 1);
    account.check_leases(|_| false);
    assert_eq!(fate(&link, GRANT), Fate::Passes);
}

#[tokio::test]
async fn excess_connections_are_closed_unless_they_renew_or_log_in() {
    let callers = with_rules("{address: '*', connections: 1}");
    let links = [1; 8].map(|host| connect(&callers, host));
    links[1].known_session(None).unwrap().keep_open_for(Duration::from_secs(600));
    let _login = call(&links[2], Kind::Login, 0).await;
    let _probe = call(&links[3], Kind::Monitoring, 0).await;
    callers.close_excess_connections(tokio::time::Instant::now() + link::EXCESS_GRACE);
    let closed = links.map(|link| link.control.closing.is_cancelled());
    assert_eq!(closed, [false, false, false, true, false, false, false, false]);
}

#[test]
fn a_callers_watchers_on_crowded_connections_and_its_limit_are_listed() {
    let callers = with_rules("{address: '*', watchers: 5000}");
    let _streams = [999, 1_000, 1_500].map(|count| {
        let link = connect(&callers, 1);
        let mut watchers = Watchers::new(link.known_session(None));
        (0..count).for_each(|_| watchers.add().unwrap());
        (watchers, link)
    });
    let state = only_caller(&callers);
    assert_eq!(state.watchers, 3_499);
    assert_eq!(state.crowded_watchers, Some(2_500));
    assert_eq!(state.allowed.watchers, Some(5_000));
}

#[test]
fn a_shared_connection_stays_open_for_its_other_users() {
    let callers = with_rules("");
    let [shared, own] = [1, 2].map(|host| connect(&callers, host));
    let [alice, bob] = ["alice", "bob"].map(|name| shared.session_of(name.into(), name.into()));
    own.session_of("alice".into(), "token".into());
    let ended = callers.disconnect(&Who { user: "alice".into(), ..Who::default() }, None);
    assert_eq!(ended, Disconnected { connections: 1, shared_connections: 1, watchers: 0 });
    assert!(alice.ending.is_cancelled() && own.control.closing.is_cancelled());
    assert!(!bob.ending.is_cancelled() && !shared.control.closing.is_cancelled());
}

#[tokio::test]
async fn a_hundred_thousand_callers_leave_a_bounded_table() {
    let callers = with_rules("{address: '*', per-caller: true, requests-per-second: 0.001}");
    for host in 1..=100_000 {
        assert_eq!(fate(&connect(&callers, host), Kind::Read), Fate::Passes);
        if host % 10_000 == 0 {
            callers.tick(1);
            assert_eq!(callers.all_accounts().len(), upkeep::ABSENT_CALLERS);
        }
    }
    assert!(callers.links.lock().is_empty());
}

#[tokio::test]
async fn a_flood_of_writes_waits_and_other_writes_overtake_it() {
    let callers = with_rules("");
    let [flood, same_caller, other] = [1, 1, 2].map(|host| connect(&callers, host));
    let take =
        |link: &Link, cost| Ticket::take(link.known_session(None).unwrap(), Work::Write, cost);
    let mut flooding = Vec::from_iter((0..100).map(|_| take(&flood, 1 << 20)));
    let running = flooding.iter().filter(|ticket| !ticket.must_wait()).count();
    assert_eq!((running as u64) << 20, Window::new().bytes);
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
async fn the_small_writes_of_a_connection_get_their_turns_together() {
    let callers = with_rules("");
    let links = [1; 2].map(|host| connect(&callers, host));
    let take =
        |link: &Link, cost| Ticket::take(link.known_session(None).unwrap(), Work::Write, cost);
    let _most = take(&links[0], Window::new().bytes - 1);
    let last = take(&links[0], 3_000);
    let mut waiting =
        [0, 1].repeat(5).into_iter().map(|at| take(&links[at], 3_000)).collect::<Vec<_>>();
    drop(last);
    let admitted = waiting.iter_mut().map(|ticket| ticket.wait().now_or_never().is_some());
    assert_eq!(Vec::from_iter(admitted), [true, false].repeat(5));
}

#[tokio::test]
async fn the_window_is_large_only_while_one_client_has_all_members_to_itself() {
    let callers = with_rules("");
    let links = [1, 1, 2].map(|host| connect(&callers, host));
    let count = |place: usize, cost| links[place].known_session(None).unwrap().count_call(cost);
    let is_large = || {
        let mut limit = 0;
        callers.writes.change_window(|window| limit = window.limit());
        limit == SMALLEST_ALONE
    };
    let after = |costs: &[u64], peer: Traffic| {
        costs.iter().enumerate().for_each(|(place, cost)| count(place, *cost));
        callers.judge_competition(vec![peer]);
        is_large()
    };
    assert!(!after(&[900, 900, 900], Traffic::Idle), "another caller");
    assert!(!after(&[900, 9], Traffic::Idle), "a quiet connection");
    assert!(after(&[9], Traffic::Idle));
    assert!(!after(&[900], callers.traffic()), "a quiet connection at another member");
    assert!(after(&[900, 500], callers.traffic()));
    count(0, 1);
    assert!(is_large());
    count(2, 1);
    assert!(!is_large());
}

#[test]
fn the_window_fills_a_long_link_and_stays_small_on_a_short_one() {
    // The cluster applies 100 MB a second.
    let settled = |round_trip: Duration| {
        let mut window = Window::new();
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
async fn a_health_check_is_charged_if_its_answer_turns_out_large() {
    let callers = with_rules("{address: '*', bytes-per-second: 1}");
    let link = connect(&callers, 1);
    let check = call(&link, Kind::HealthKey { revision: 0, has_value: true }, 8);
    check.await.unwrap().answered(&|| 1_000_000);
    assert_eq!(fate(&link, Kind::Read), Fate::Waits);
}

#[tokio::test]
async fn logins_wait_until_their_bytes_fill_the_queue_and_then_a_new_caller_still_may() {
    let callers = with_rules("");
    let [burst, other] = [1, 2].map(|host| connect(&callers, host));
    let mut waiting = Vec::new();
    let mut running = Vec::new();
    for bytes in [10; 5_000].into_iter().chain([60 << 20]) {
        let mut login = call(&burst, Kind::Login, bytes);
        match (&mut login).now_or_never() {
            Some(pass) => running.push(pass.unwrap()),
            None => waiting.push(login),
        }
    }
    assert_eq!(fate(&burst, Kind::Login), Fate::IsRefused);
    assert_eq!(fate(&other, Kind::Password), Fate::Waits);
    assert!(callers.console_login(None, 10).now_or_never().is_none());
    waiting.pop();
    assert_eq!(fate(&burst, Kind::Login), Fate::Waits);
}

#[tokio::test]
async fn a_call_for_a_lock_counts_as_a_watcher_until_it_ends() {
    let callers = with_rules("{address: '*', watchers: 1}");
    let link = connect(&callers, 1);
    let waiter = call(&link, Kind::Lock, 0).await.unwrap();
    assert_eq!(fate(&link, Kind::Lock), Fate::IsRefused);
    waiter.answered(&|| 0);
    assert_eq!(fate(&link, Kind::Lock), Fate::Passes);
}

#[tokio::test]
async fn a_call_that_needs_a_lease_keeps_no_turn_for_which_its_grant_would_wait() {
    let callers = with_rules("");
    let link = connect(&callers, 1);
    let mut request = ProclaimRequest { leader: Some(LeaderKey::default()), ..Default::default() };
    let _proclaiming =
        call(&link, Demand::of(Cost::ByRequest, &mut request, 0).kind, 1 << 30).await.unwrap();
    call(&link, GRANT, 0).await.unwrap();
}
