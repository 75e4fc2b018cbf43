//! `/health`, `/livez` and `/readyz`, with responses that are byte-identical to etcd's (H-01,
//! H-02).
//!
//! The log messages also match etcd's, because alerting rules depend on them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use coracle_core::api::etcdserverpb::{AlarmMember, AlarmType, MemberListRequest, RangeRequest};
use coracle_core::auth::Caller;
use coracle_core::node::{Node, NodeInfo};
use coracle_core::standby::StandbyRole;
use http::{Method, Response, StatusCode};
use tracing::{debug, warn};

use crate::responses::{
    CONTENT_TYPE_OPTIONS, NO_SNIFF, Query, TEXT_PLAIN, error, method_not_allowed, ok_response,
};

const CANNOT_COMMIT_REASON: &str = "reads work, but writes have not been committed for three \
    election timeouts; check the members' disks and the links between them";
/// `/readyz?exclude=primary` asks only about a standby's own cluster. Without it, a lost primary
/// makes every member unready, which hides the standby from the operator who wants to fail over.
const PRIMARY: &str = "primary";

/// Whether `path` is a health check.
pub fn is_health_path(path: &str) -> bool {
    path == "/health" || checks_for_path(path).is_some()
}

/// Logs the rejection of a non-GET request for the health check `path`.
fn log_method_not_allowed(path: &str) {
    let status_code = StatusCode::METHOD_NOT_ALLOWED.as_u16();
    if path == "/health" {
        warn!(status_code, "/health error");
    } else {
        warn!(path, status_code, "Health request error");
    }
}

/// Serves the health check `path`.
pub async fn serve(
    node: &Node,
    counters: &HealthCounters,
    method: &Method,
    path: &str,
    query: &Query<'_>,
) -> Response<Bytes> {
    if *method != Method::GET {
        log_method_not_allowed(path);
        return method_not_allowed();
    }
    let Some((probe, checks)) = checks_for_path(path) else {
        let response = serve_health(node, query).await;
        let healthy = response.status() == StatusCode::OK;
        let counter = if healthy { &counters.successes } else { &counters.failures };
        counter.fetch_add(1, Ordering::Relaxed);
        return response;
    };
    // A check that is requested by name cannot be excluded.
    let is_whole = path.len() == 1 + probe.name().len();
    let checks = if is_whole { without_excluded(checks, query) } else { checks };
    let mut results = Vec::new();
    let is_alone =
        query.all("exclude").any(|name| name == PRIMARY) && node.standby().role().is_standby();
    for check in checks {
        let result = match is_alone {
            true => check.run_without_primary(node).await,
            false => check.run(node).await,
        };
        counters.for_check(probe, check).record(result.is_ok());
        results.push((check, result));
    }
    probe_response(path, &results, query.all("verbose").next().is_some())
}

/// The checks that `query` does not exclude. Unknown names exclude nothing.
fn without_excluded(checks: Vec<Check>, query: &Query<'_>) -> Vec<Check> {
    let mut excluded: Vec<_> =
        query.all("exclude").filter(|name| !name.is_empty() && *name != PRIMARY).collect();
    excluded.sort();
    excluded.dedup();
    let (known, unknown): (Vec<_>, Vec<_>) =
        excluded.into_iter().partition(|name| checks.iter().any(|check| check.name() == *name));
    if !unknown.is_empty() {
        let quoted: Vec<_> = unknown.iter().map(|name| format!("{name:?}")).collect();
        warn!(missing_health_checks = quoted.join(","), "some health checks cannot be excluded");
    }
    let is_left = |check: &Check| !known.iter().any(|name| *name == check.name());
    checks.into_iter().filter(is_left).collect()
}

/// Results of health checks, for `/metrics`.
#[derive(Default)]
pub struct HealthCounters {
    /// Number of successful `/health` requests.
    pub(crate) successes: AtomicU64,
    pub(crate) failures: AtomicU64,
    livez: [CheckCounters; CHECKS.len()],
    readyz: [CheckCounters; CHECKS.len()],
}

/// The results of one check of one probe.
#[derive(Default)]
pub struct CheckCounters {
    /// Whether the last run passed.
    pub(crate) last_passed: AtomicBool,
    pub(crate) successes: AtomicU64,
    pub(crate) failures: AtomicU64,
}

impl CheckCounters {
    fn record(&self, good: bool) {
        self.last_passed.store(good, Ordering::Relaxed);
        let counter = if good { &self.successes } else { &self.failures };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl HealthCounters {
    fn for_check(&self, probe: Probe, check: Check) -> &CheckCounters {
        let counters = match probe {
            Probe::Livez => &self.livez,
            Probe::Readyz => &self.readyz,
        };
        &counters[check as usize]
    }

    /// All checks of all probes, with the labels `type` and `name` of the metrics.
    pub(crate) fn checks(
        &self,
    ) -> impl Iterator<Item = (&'static str, &'static str, &CheckCounters)> {
        [Probe::Livez, Probe::Readyz].into_iter().flat_map(move |probe| {
            let checks = probe.checks().iter();
            checks.map(move |check| (probe.name(), check.name(), self.for_check(probe, *check)))
        })
    }

    /// Runs every check once, so that the metrics have results before the first request.
    pub async fn initialize(&self, node: &Node) {
        for probe in [Probe::Livez, Probe::Readyz] {
            for check in probe.checks() {
                let good = check.run(node).await.is_ok();
                self.for_check(probe, *check).record(good);
            }
        }
    }
}

/// Serves `/health`: checks for alarms, then for a leader, then tries a read.
async fn serve_health(node: &Node, query: &Query<'_>) -> Response<Bytes> {
    let serializable = query.all("serializable").next().as_deref() == Some("true");
    let excluded: Vec<_> = query.all("exclude").collect();
    let excluded: Vec<_> = excluded.iter().map(AsRef::as_ref).collect();
    // Ignore divergence for `serializable` checks: older manifests use them as liveness probes, and
    // a restart does not fix a diverged member.
    let divergence = node.client_rejection().filter(|_| !serializable).map(|_| {
        // A member that is still waiting for its cluster is unhealthy for lack of a leader.
        let standby = node.standby();
        let is_waiting = node.reporter().startup_wait().is_some()
            || matches!(standby.role(), StandbyRole::Joining | StandbyRole::Seeding);
        match standby.fenced_by {
            0 if is_waiting => "RAFT NO LEADER",
            0 => "DATA DIFFERS",
            _ => "ALARM CORRUPT",
        }
        .to_owned()
    });
    let reason =
        match divergence.or_else(|| unhealthy_reason(&node.info(), serializable, &excluded)) {
            Some(reason) => Some(reason),
            None => range_failure_reason(check_read(node, serializable).await),
        };
    health_response(reason.as_deref())
}

fn range_failure_reason(read: Result<(), String>) -> Option<String> {
    let Err(error) = read else {
        debug!("serving /health true");
        return None;
    };
    warn!(error, "serving /health false; Range fails");
    Some(format!("RANGE ERROR:{error}"))
}

/// The `/health` response: unhealthy for the given `reason`, or healthy if there is none.
pub fn health_response(reason: Option<&str>) -> Response<Bytes> {
    let Some(reason) = reason else {
        debug!(status_code = StatusCode::OK.as_u16(), "/health OK");
        return ok_response(TEXT_PLAIN, r#"{"health":"true","reason":""}"#);
    };
    let body = serde_json::json!({ "health": "false", "reason": reason }).to_string();
    let status = StatusCode::SERVICE_UNAVAILABLE;
    warn!(output = body, status_code = status.as_u16(), "/health error");
    error(status, &body)
}

/// The reason why the member is unhealthy, according to its own state.
fn unhealthy_reason(info: &NodeInfo, serializable: bool, excluded: &[&str]) -> Option<String> {
    for alarm in &info.alarms {
        let name = alarm_name(alarm);
        // Go's text format of the protobuf message, which has a trailing space.
        let text = format!("memberID:{} alarm:{name} ", alarm.member_id);
        if excluded.contains(&name) {
            debug!(alarm = text, "/health excluded alarm");
            continue;
        }
        warn!(alarm = text, "serving /health false due to an alarm");
        return Some(format!("ALARM {name}"));
    }
    if info.leader == 0 && !serializable {
        warn!("serving /health false; no leader");
        return Some("RAFT NO LEADER".to_owned());
    }
    None
}

fn alarm_name(alarm: &AlarmMember) -> &'static str {
    match alarm.alarm() {
        AlarmType::Nospace => "NOSPACE",
        AlarmType::Corrupt => "CORRUPT",
        AlarmType::None => "UNKNOWN",
    }
}

/// Performs a minimal range read. Unless it is serializable, it needs a quorum, so it tests the
/// whole cluster.
async fn check_read(node: &Node, serializable: bool) -> Result<(), String> {
    let key = Bytes::from_static(b"a");
    let request = RangeRequest { key, limit: 1, serializable, ..RangeRequest::default() };
    let result = node.range(&Caller::Internal, request).await;
    result.map_err(|error| error.message().to_owned())?;
    match !serializable && node.reporter().cannot_commit() {
        true => Err(CANNOT_COMMIT_REASON.to_owned()),
        false => Ok(()),
    }
}

/// One named check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

use Check::{DataCorruption, LinearizableRead, NonLearner, SerializableRead};

/// All checks, in discriminant order.
const CHECKS: [Check; 4] = [DataCorruption, SerializableRead, LinearizableRead, NonLearner];

/// An endpoint that runs several checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Livez,
    Readyz,
}

impl Probe {
    fn name(self) -> &'static str {
        match self {
            Probe::Livez => "livez",
            Probe::Readyz => "readyz",
        }
    }

    fn checks(self) -> &'static [Check] {
        match self {
            Probe::Livez => &[SerializableRead],
            Probe::Readyz => &CHECKS,
        }
    }
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            DataCorruption => "data_corruption",
            SerializableRead => "serializable_read",
            LinearizableRead => "linearizable_read",
            NonLearner => "non_learner",
        }
    }

    async fn run(self, node: &Node) -> Result<(), String> {
        match self {
            DataCorruption => {
                let corrupt = |alarm: &AlarmMember| alarm.alarm() == AlarmType::Corrupt;
                if node.info().alarms.iter().any(corrupt) {
                    return Err("alarm activated: CORRUPT".to_owned());
                }
                node.client_rejection()
                    .map_or(Ok(()), |rejection| Err(rejection.message().to_owned()))
            }
            SerializableRead => check_read(node, true).await,
            LinearizableRead => check_read(node, false).await,
            NonLearner if node.info().is_learner => Err("not supported for learner".to_owned()),
            NonLearner => Ok(()),
        }
    }

    /// Runs the check on a standby, which passes without its primary and before its seed.
    async fn run_without_primary(self, node: &Node) -> Result<(), String> {
        match self {
            DataCorruption if only_awaits_seed(node) => Ok(()),
            LinearizableRead => {
                // Unlike a range, this confirms the read index within the standby.
                let request = MemberListRequest { linearizable: true };
                let listed = node.member_list(&Caller::Internal, request).await;
                listed.map_err(|error| error.message().to_owned())?;
                match node.reporter().cannot_commit() {
                    true => Err(CANNOT_COMMIT_REASON.to_owned()),
                    false => Ok(()),
                }
            }
            _ => self.run(node).await,
        }
    }
}

/// Whether the member rejects clients only because it has no data yet. A cluster with its own data
/// that is given `--standby-of` by mistake must stay unready, so that a rolling update stops.
fn only_awaits_seed(node: &Node) -> bool {
    let (status, reporter) = (node.standby(), node.reporter());
    let is_empty = match status.role() {
        StandbyRole::Joining => status.revision == 1,
        role => role == StandbyRole::Seeding,
    };
    is_empty
        && node.info().alarms.is_empty()
        && reporter.startup_wait().is_none()
        && !reporter.divergence_status().is_rejecting
}

/// The checks of `/livez` or `/readyz`, or the single check that the path names.
fn checks_for_path(path: &str) -> Option<(Probe, Vec<Check>)> {
    let mut parts = path.strip_prefix('/')?.split('/');
    let name = parts.next()?;
    let probe = [Probe::Livez, Probe::Readyz].into_iter().find(|probe| probe.name() == name)?;
    match (parts.next(), parts.next()) {
        (None, None) => Some((probe, probe.checks().to_vec())),
        (Some(name), None) => {
            let check = probe.checks().iter().find(|check| check.name() == name)?;
            Some((probe, vec![*check]))
        }
        _ => None,
    }
}

fn probe_response(
    path: &str,
    results: &[(Check, Result<(), String>)],
    verbose: bool,
) -> Response<Bytes> {
    let mut lines = String::new();
    let mut failed = false;
    for (check, result) in results {
        let name = check.name();
        lines += &match result {
            Ok(()) => format!("[+]{name} ok\n"),
            Err(reason) => {
                failed = true;
                format!("[-]{name} failed: {reason}\n")
            }
        };
    }
    if failed {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        let status_code = status.as_u16();
        tracing::error!(path, reason = lines, status_code, "Health check error");
        return error(status, &lines);
    }
    debug!(path, reason = lines, status_code = StatusCode::OK.as_u16(), "Health check OK");
    passed_response(if verbose { &lines } else { "" })
}

/// The response of `/livez` or `/readyz` when all checks pass: `lines`, followed by `ok`.
pub fn passed_response(lines: &str) -> Response<Bytes> {
    let mut response = ok_response(TEXT_PLAIN, format!("{lines}ok\n"));
    response.headers_mut().insert(CONTENT_TYPE_OPTIONS, NO_SNIFF);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(leader: u64, alarms: &[AlarmType]) -> NodeInfo {
        let alarms = alarms.iter().map(|alarm| AlarmMember { member_id: 1, alarm: *alarm as i32 });
        NodeInfo { leader, alarms: alarms.collect(), ..NodeInfo::default() }
    }

    #[test]
    fn h_01_health_responses_match_etcd() {
        let healthy = health_response(None);
        assert_eq!(
            (healthy.status().as_u16(), &healthy.body()[..]),
            (200, &br#"{"health":"true","reason":""}"#[..])
        );
        let unhealthy = health_response(Some("ALARM NOSPACE"));
        assert_eq!(unhealthy.status().as_u16(), 503);
        assert_eq!(unhealthy.body(), "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n");
    }

    #[test]
    fn h_01_alarms_are_checked_before_the_leader() {
        let reason = |info: &NodeInfo, serializable, excluded: &[&str]| {
            unhealthy_reason(info, serializable, excluded).unwrap_or_default()
        };
        assert_eq!(reason(&info(1, &[]), false, &[]), "");
        assert_eq!(reason(&info(0, &[]), false, &[]), "RAFT NO LEADER");
        assert_eq!(reason(&info(0, &[]), true, &[]), "");
        let both = info(0, &[AlarmType::Nospace, AlarmType::Corrupt]);
        assert_eq!(reason(&both, false, &[]), "ALARM NOSPACE");
        assert_eq!(reason(&both, false, &["NOSPACE"]), "ALARM CORRUPT");
        assert_eq!(reason(&both, false, &["NOSPACE", "CORRUPT"]), "RAFT NO LEADER");
    }

    /// The lines that `work` logs: level, text and fields of each.
    fn capture_logs(work: impl FnOnce()) -> Vec<String> {
        use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

        #[derive(Default)]
        struct LineVisitor(String);
        impl tracing::field::Visit for LineVisitor {
            fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                self.0 += &format!(" {}={value:?}", field.name());
            }
        }
        #[derive(Clone, Default)]
        struct CaptureLayer(std::sync::Arc<coracle_core::sync::Mutex<Vec<String>>>);
        impl<S: tracing::Subscriber> Layer<S> for CaptureLayer {
            fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
                let mut line = LineVisitor(event.metadata().level().to_string());
                event.record(&mut line);
                self.0.lock().push(line.0);
            }
        }
        let lines = CaptureLayer::default();
        // Register a second subscriber. With only one, `tracing` caches whether a callsite is
        // enabled based on the first thread that reaches it, so another test's thread could disable
        // the callsite for this test.
        let _another = tracing::Dispatch::new(tracing_subscriber::registry());
        let subscriber = tracing_subscriber::registry().with(lines.clone());
        tracing::subscriber::with_default(subscriber, work);
        lines.0.lock().split_off(0)
    }

    #[test]
    fn h_01_failures_are_logged_with_etcds_lines() {
        let lines = capture_logs(|| {
            unhealthy_reason(&info(1, &[AlarmType::Nospace]), false, &[]);
            unhealthy_reason(&info(0, &[]), false, &[]);
            range_failure_reason(Err("x".to_owned()));
            health_response(Some("RANGE ERROR:x"));
            log_method_not_allowed("/health");
        });
        assert_eq!(
            lines,
            [
                "WARN message=serving /health false due to an alarm \
                 alarm=\"memberID:1 alarm:NOSPACE \"",
                "WARN message=serving /health false; no leader",
                "WARN message=serving /health false; Range fails error=\"x\"",
                "WARN message=/health error \
                 output=\"{\\\"health\\\":\\\"false\\\",\\\"reason\\\":\\\"RANGE ERROR:x\\\"}\" \
                 status_code=503",
                "WARN message=/health error status_code=405",
            ]
        );
    }

    #[test]
    fn h_02_failures_are_logged_with_etcds_lines() {
        let lines = capture_logs(|| {
            let query = Query("exclude=foo&exclude=&exclude=non_learner&exclude=bar&exclude=foo");
            let left = without_excluded(CHECKS.to_vec(), &query);
            assert_eq!(left, [DataCorruption, SerializableRead, LinearizableRead]);
            probe_response("/readyz", &[(NonLearner, Err("x".to_owned()))], false);
            log_method_not_allowed("/livez");
        });
        assert_eq!(
            lines,
            [
                "WARN message=some health checks cannot be excluded \
                 missing_health_checks=\"\\\"bar\\\",\\\"foo\\\"\"",
                "ERROR message=Health check error path=\"/readyz\" \
                 reason=\"[-]non_learner failed: x\\n\" status_code=503",
                "WARN message=Health request error path=\"/livez\" status_code=405",
            ]
        );
    }

    #[test]
    fn h_02_livez_and_readyz_select_and_report_their_checks() {
        let found = |path| checks_for_path(path).map(|(_, checks)| checks);
        assert_eq!(found("/livez"), Some(vec![SerializableRead]));
        assert_eq!(found("/readyz"), Some(CHECKS.to_vec()));
        assert_eq!(found("/readyz/non_learner"), Some(vec![NonLearner]));
        assert_eq!(found("/livez/non_learner"), None);
        assert_eq!(found("/readyz/non_learner/x"), None);
        assert!(!is_health_path("/readyz/"));
        let good = [(DataCorruption, Ok(())), (SerializableRead, Ok(()))];
        assert_eq!(probe_response("/readyz", &good, false).body(), "ok\n");
        assert_eq!(
            probe_response("/readyz", &good, true).body(),
            "[+]data_corruption ok\n[+]serializable_read ok\nok\n"
        );
        let bad = [(LinearizableRead, Err("x".to_owned())), good[1].clone()];
        let response = probe_response("/readyz", &bad, false);
        assert_eq!(response.status().as_u16(), 503);
        assert_eq!(response.body(), "[-]linearizable_read failed: x\n[+]serializable_read ok\n\n");
    }
}
