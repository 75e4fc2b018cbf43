//! Findings about a real cluster: what is wrong, and what its operator can do about it.

use coracle_api::console::{Data, Member, ProcessState, Report};
use coracle_api::hidden::escape_hidden;
use serde::Serialize;

pub use super::backup::newest_backup;
use super::display::{
    format_count, format_millis, format_phases, format_seconds, join_list, member_name,
    member_names, plural,
};
pub use super::kind::FindingKind;
use super::leadership::{LeaderStatus, leader_status, requester_name};
use super::observation::{Observation, Trend};
use super::{
    audit, backup, callers, causes, clocks, divergence, dry_runs, failures, fence, reachability,
    space, standby,
};

/// A disk counts as slow if its mean latency over several fsyncs reaches this threshold. etcd
/// recommends at most 10 ms.
pub const SLOW_SYNC_MS: f64 = 25.0;
const MIN_FSYNC_SAMPLES: u64 = 5;
pub const DISK_STALL_MS: u64 = 1_000;
/// Warn when this percentage of the quota is used.
const NEARLY_FULL_PERCENT: u64 = 80;
/// A slow request causes a warning for this long after it finished.
pub const SLOW_REQUEST_WINDOW_MS: u64 = 60_000;
/// A certificate causes a warning in the last fifth of its lifetime, but for at most 30 days. Tools
/// usually renew short-lived certificates when a third of the lifetime is left.
const EXPIRY_LIFETIME_DIVISOR: i64 = 5;
const MAX_EXPIRY_NOTICE_SECONDS: i64 = 30 * 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail, or one more failure can make them fail.
    Critical,
    Warning,
    /// The problem is over or harmless, but may explain what users have noticed.
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Warning {
    pub severity: Severity,
    /// The [name](FindingKind::name) of the finding's kind.
    pub kind: &'static str,
    pub title: String,
    pub advice: String,
    pub commands: Vec<String>,
    /// The console view that shows the details.
    #[serde(skip)]
    pub details: Option<DetailsView>,
    /// The period that the finding covers, if it is longer than a minute.
    #[serde(skip)]
    pub period_secs: Option<u64>,
    /// How the console shows the advice.
    #[serde(skip)]
    pub layout: AdviceLayout,
    /// The index in `commands` of the irreversible command, if there is one.
    #[serde(skip)]
    pub irreversible: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdviceLayout {
    Full,
    /// Show only this short remedy, so that it fits on one line.
    Brief(String),
    /// Show the advice in parts, around a quoted error.
    Quote {
        before: String,
        label: String,
        error: String,
        after: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DetailsView {
    Charts,
    Clients,
    /// The preview of an undo that reverts this prefix to this revision.
    Undo(Data, i64),
}

pub(super) fn warning(kind: FindingKind, title: String, advice: impl Into<String>) -> Warning {
    Warning {
        severity: Severity::Warning,
        kind: kind.name(),
        title,
        advice: advice.into(),
        commands: vec![],
        details: None,
        period_secs: None,
        layout: AdviceLayout::Full,
        irreversible: None,
    }
}

impl Warning {
    pub(super) fn critical(self) -> Warning {
        Warning { severity: Severity::Critical, ..self }
    }

    pub(super) fn downgrade_to_note_if(self, is_harmless: bool) -> Warning {
        if is_harmless { Warning { severity: Severity::Note, ..self } } else { self }
    }

    pub(super) fn with_details(self, details: DetailsView) -> Warning {
        Warning { details: Some(details), ..self }
    }

    pub(super) fn with_period(self, seconds: u64) -> Warning {
        Warning { period_secs: Some(seconds), ..self }
    }

    /// Adds a suggested etcdctl command, with these members as its endpoints.
    pub(super) fn with_command(self, members: &[&Member], arguments: &str) -> Warning {
        self.with_tool_command("etcdctl", members, arguments)
    }

    /// Adds a suggested command that removes `member`, with the members in `contact` as its
    /// endpoints.
    pub(super) fn with_removal_command(self, contact: &[&Member], member: &Member) -> Warning {
        let finding = Warning { irreversible: Some(self.commands.len()), ..self };
        finding.with_command(contact, &format!("member remove {:x}", member.id))
    }

    /// Adds the command that disarms all alarms, unless it would also lift a fence.
    pub(super) fn with_disarm_command(self, observation: &Observation) -> Warning {
        match observation.is_fenced() {
            true => self,
            false => self.with_command(&usable_endpoint(observation), "alarm disarm"),
        }
    }

    pub(super) fn with_tool_command(
        mut self,
        tool: &str,
        members: &[&Member],
        arguments: &str,
    ) -> Self {
        // Prevent shell injection: members choose their URLs, and the operator pastes the command
        // into a shell.
        let is_safe = |url: &&String| {
            url.chars()
                .all(|character| character.is_ascii_alphanumeric() || ":/._-[]".contains(character))
        };
        let urls = members.iter().filter_map(|member| member.client_urls.iter().find(is_safe));
        let urls = urls.map(String::as_str).collect::<Vec<_>>().join(",");
        self.commands.push(match urls.as_str() {
            "" => format!("{tool} {arguments}"),
            _ if urls.contains('[') => format!("{tool} --endpoints='{urls}' {arguments}"),
            _ => format!("{tool} --endpoints={urls} {arguments}"),
        });
        self
    }
}

/// All warnings, the critical ones first.
pub fn warnings(observation: &Observation) -> Vec<Warning> {
    let mut all: Vec<_> = [
        check_leader(observation),
        check_corrupt_alarm(observation),
        space::check_quota(observation),
        reachability::check_unresponsive_members(observation),
    ]
    .into_iter()
    .flatten()
    .collect();
    all.extend(standby::findings(observation));
    all.extend(fence::findings(observation));
    all.extend(backup::findings(observation));
    all.extend(dry_runs::findings(observation));
    all.splice(0..0, divergence::findings(observation));
    for (member, trend) in observation.members() {
        all.extend(reachability::check_broken_links(observation, member));
        match &member.report {
            None => all.extend(check_missing_report(observation, member)),
            Some(report) => {
                all.extend(check_ignored_force_flag(member, report));
                all.extend(reachability::check_one_way_links(observation, member));
                all.extend(
                    check_join_cluster_mismatch(member, report)
                        .or_else(|| dry_runs::check_rejoin_dry_run(member, report)),
                );
                all.extend(
                    check_lag(member, trend)
                        .filter(|_| !divergence::has_diverged(observation, member)),
                );
                all.extend(
                    check_slow_disk(member, report, trend)
                        .or_else(|| failures::check_fsync_tail_latency(member, report)),
                );
                all.extend(audit::check_dropped_lines(member, report));
                all.extend(space::check_free_space(member, report));
            }
        }
    }
    all.extend(super::recovery::findings(observation));
    all.extend(callers::findings(observation));
    all.extend(audit::check_denied_clients(observation));
    all.extend(causes::findings(observation));
    all.extend(failures::findings(observation));
    all.extend(clocks::findings(observation));
    all.extend(space::early_warnings(observation));
    all.extend(check_certificate_expiry(observation));
    all.extend(
        check_slow_requests(observation).or_else(|| failures::check_p99_latency(observation)),
    );
    // Escape invisible characters in all text, because error messages and events can also contain
    // user-supplied names.
    for warning in &mut all {
        warning.title = escape_hidden(&warning.title);
        warning.advice = escape_hidden(&warning.advice);
        if let AdviceLayout::Quote { before, label, error, after } = &mut warning.layout {
            [before, label, error, after].into_iter().for_each(|part| *part = escape_hidden(part));
        }
    }
    all.sort_by_key(|warning| warning.severity);
    all
}

/// A member to which commands for the whole cluster can be sent, if there is one.
pub(super) fn usable_endpoint(observation: &Observation) -> Vec<&Member> {
    let led =
        observation.reports().filter(|(member, it)| !member.is_learner && it.leader.is_some());
    led.map(|(member, _)| member).take(1).collect()
}

fn check_ignored_force_flag(member: &Member, report: &Report) -> Option<Warning> {
    let title =
        format!("{} has no quorum, and has ignored --force-new-cluster", member_name(member));
    Some(warning(FindingKind::IgnoredForce, title, report.ignored_force.clone()?).critical())
}

fn check_leader(observation: &Observation) -> Option<Warning> {
    let title = match leader_status(observation) {
        LeaderStatus::Confirmed(..) => return None,
        LeaderStatus::NoQuorum(_) if observation.is_demo() => {
            "Quorum lost: no majority of the members responds".into()
        }
        LeaderStatus::NoQuorum(_) => {
            format!("{} cannot reach a majority", requester_name(observation))
        }
        LeaderStatus::Unconfirmed(leader)
            if reachability::is_partitioned_from_endpoint(observation, leader) =>
        {
            let title = format!(
                "{} cannot reach the leader {}",
                requester_name(observation),
                member_name(leader)
            );
            let others = reachability::members_in_contact(observation, leader);
            let advice = format!(
                "The leader still responds to {}. Send clients there and repair the link.",
                member_names(&others)
            );
            return Some(warning(FindingKind::NoLeader, title, advice).critical());
        }
        LeaderStatus::Unconfirmed(_) | LeaderStatus::Leaderless => "No leader is confirmed".into(),
    };
    if observation.is_demo() {
        let advice = "An election takes a few seconds. It needs a majority of the voting members, \
                      and cannot succeed across cut or very slow links. “Repair everything” clears \
                      all faults.";
        return Some(warning(FindingKind::NoLeader, title, advice).critical());
    }
    let advice = "Query each member directly. Start those that are down, and check the network \
                  between their peer URLs. Restore a snapshot only if a majority is permanently \
                  lost.";
    let all: Vec<_> = observation.cluster.members.iter().collect();
    Some(
        warning(FindingKind::NoLeader, title, advice)
            .critical()
            .with_command(&all, "endpoint status -w table"),
    )
}

/// Reports a member that has sent no report, if the reason is known.
pub(super) fn check_missing_report(observation: &Observation, member: &Member) -> Option<Warning> {
    let name = member_name(member);
    let again = "Click it in the diagram and choose “Restart”.";
    let mut finding = match (&member.process, &member.error) {
        (Some(ProcessState::Removed), _) => return None,
        (Some(ProcessState::Killed), _) => {
            warning(FindingKind::MemberDown, format!("{name} was killed"), again)
        }
        (Some(ProcessState::Stopped(line)), _) => {
            let advice = format!("{again} The last line of its log: {line}");
            warning(FindingKind::MemberDown, format!("{name} has exited unexpectedly"), advice)
        }
        (Some(ProcessState::Paused(_)), _) => {
            let advice = "Click it in the diagram and choose “Continue”.";
            warning(FindingKind::MemberDown, format!("{name} is paused"), advice)
        }
        (_, None) => {
            let advice = "It responds, but its member list differs. Replace it unless it catches \
                          up: it may be running on an old copy of its data.";
            let finding = warning(FindingKind::NoReport, format!("{name} sends no report"), advice);
            let finding = finding.with_command(&[member], "endpoint status -w table");
            return Some(finding.with_command(&[member], "member list"));
        }
        (None, Some(_)) if member.name.is_empty() => {
            let advice = "Start it with --initial-cluster-state=existing, or remove it.";
            let title = format!("{name} was added but has never started");
            match usable_endpoint(observation)[..] {
                [] => warning(
                    FindingKind::Unstarted,
                    title,
                    "Start it with --initial-cluster-state=existing.",
                ),
                ref contact => warning(FindingKind::Unstarted, title, advice)
                    .with_removal_command(contact, member),
            }
        }
        (_, Some(_)) => return None,
    };
    finding.advice += &reachability::describe_downtime(observation, member);
    Some(if member.is_learner { finding } else { finding.critical() })
}

fn check_join_cluster_mismatch(member: &Member, report: &Report) -> Option<Warning> {
    let name = member_name(member);
    let title = format!("--join on {name} points to another cluster");
    let advice = format!(
        "That cluster responds at {}. A member that has data keeps it and never joins another \
         cluster. If {name} belongs in that cluster, stop it, move its data aside, and start it \
         again. Otherwise correct --join and restart {name}, which needs that flag to rejoin after \
         losing its disk.",
        join_list(&report.foreign_join_urls)
    );
    (!report.foreign_join_urls.is_empty()).then(|| warning(FindingKind::ForeignJoin, title, advice))
}

fn check_lag(member: &Member, trend: Trend) -> Option<Warning> {
    let entries = if trend.lag? == 1 { "entry" } else { "entries" };
    let title = format!("{} lags by {} {entries}", member_name(member), format_count(trend.lag?));
    let advice = "Its serializable reads and watches are stale. After a restart it catches up \
                  automatically; otherwise check its disk and its link to the leader.";
    Some(
        warning(FindingKind::Lag, title, advice)
            .with_command(&[member], "endpoint status -w table"),
    )
}

fn check_slow_disk(member: &Member, report: &Report, trend: Trend) -> Option<Warning> {
    let (name, stalled_ms) = (member_name(member), report.disk.stalled_ms);
    if stalled_ms >= DISK_STALL_MS {
        let title = format!(
            "A write on {name} has waited {} for the disk",
            format_millis(stalled_ms as f64)
        );
        let advice = "Check the device with iostat -x and the kernel log. Replace the member if \
                      its disk has failed.";
        return Some(warning(FindingKind::StalledDisk, title, advice).critical());
    }
    let title = format!("The disk of {name} takes {} per sync", format_millis(trend.sync_ms));
    let remedy = "should take less than 10 ms. Move other programs off this disk, or put the WAL \
                  on a faster one with --wal-dir.";
    let advice =
        format!("That is the mean of its last {} syncs; one {remedy}", format_count(trend.syncs));
    let finding = warning(FindingKind::SlowDisk, title, advice).with_details(DetailsView::Charts);
    has_slow_syncs(trend)
        .then(|| Warning { layout: AdviceLayout::Brief(format!("One {remedy}")), ..finding })
}

pub fn has_slow_syncs(trend: Trend) -> bool {
    trend.sync_ms >= SLOW_SYNC_MS && trend.syncs >= MIN_FSYNC_SAMPLES
}

/// The percentage of its quota that a member uses.
pub fn percent_of_quota(report: &Report) -> Option<u64> {
    report.disk.size.saturating_mul(100).checked_div(report.disk.quota?)
}

pub fn is_nearly_full(report: &Report) -> bool {
    percent_of_quota(report).is_some_and(|percent| percent >= NEARLY_FULL_PERCENT)
}

fn check_corrupt_alarm(observation: &Observation) -> Option<Warning> {
    let is_corrupt = |alarm: &(u64, String)| alarm.1 == "CORRUPT" && !observation.is_fence(alarm);
    observation.alarms().iter().any(is_corrupt).then(|| {
        let advice = "The members' data has diverged. Stop the member whose hash differs, compare \
                      its keys with coracle utl diff, and move its data aside. Then disarm the \
                      alarm and start that member: it cannot fetch the data while the alarm is \
                      active.";
        let title = "The CORRUPT alarm is active: writes are rejected".to_owned();
        let finding = warning(FindingKind::Corrupt, title, advice)
            .critical()
            .with_command(&usable_endpoint(observation), "endpoint hashkv --cluster -w table");
        finding.with_disarm_command(observation)
    })
}

/// Reports certificates that expire soon. They are often issued together, so one warning lists them
/// all.
fn check_certificate_expiry(observation: &Observation) -> Option<Warning> {
    let mut soon = Vec::new();
    for (member, report) in observation.reports() {
        for certificate in &report.certificates {
            let left =
                certificate.expires.saturating_sub((observation.cluster.now_ms / 1_000) as i64);
            let location = format!("{} of {}", certificate.flag, member_name(member));
            let lifetime = certificate.expires.saturating_sub(certificate.begins);
            let notice = (lifetime / EXPIRY_LIFETIME_DIVISOR).clamp(1, MAX_EXPIRY_NOTICE_SECONDS);
            soon.extend((left < notice).then_some((left, location)));
        }
    }
    let (left, first) = soon.iter().min()?;
    let time = format_seconds(left.unsigned_abs());
    let when = if *left > 0 { format!("expires in {time}") } else { format!("expired {time} ago") };
    let locations: Vec<_> = soon.iter().map(|(_, location)| location.clone()).collect();
    let advice = format!(
        "New connections fail with an expired certificate. Renew {}. If this warning persists, \
         restart one member at a time.",
        join_list(&locations)
    );
    let finding =
        warning(FindingKind::Certificate, format!("The certificate in {first} {when}"), advice);
    Some(if *left > 0 { finding } else { finding.critical() })
}

fn check_slow_requests(observation: &Observation) -> Option<Warning> {
    let all =
        observation.reports().flat_map(|(at, it)| it.slow_requests.iter().map(move |it| (at, it)));
    let recent = all.filter(|(_, it)| {
        observation.cluster.now_ms.saturating_sub(it.at_ms) < SLOW_REQUEST_WINDOW_MS
    });
    let recent: Vec<_> = recent.collect();
    let (member, slowest) = recent.iter().max_by_key(|(_, request)| request.took_ms)?;
    let longest = format_millis(slowest.took_ms as f64);
    // The title says "at least", because a report lists only the latest and the slowest requests.
    let requests = plural(recent.len() as u64, "slow request");
    let title = format!("At least {requests} in the last minute, up to {longest}");
    let spent = match &slowest.phases[..] {
        [] => String::new(),
        spent => format!(
            "The slowest, {} on {}, needed about {}. ",
            slowest.method,
            member_name(member),
            format_phases(spent)
        ),
    };
    let mut advice = if slowest.method.contains("Range") && !slowest.method.contains("Delete") {
        spent + "Paginate large ranges (--limit), and check the leader and the links."
    } else {
        spent + "Check the leader, the disks and the links."
    };
    if observation.is_standby() {
        advice += " On a standby, writes and linearizable reads also wait for the primary.";
    }
    // On a busy machine, it is normal for up to 1 % of requests to be slow.
    let are_rare = recent.iter().all(|(member, _)| {
        let sample = member.report.as_ref().and_then(|it| it.recent.as_ref()).map(|it| &it.sample);
        sample.is_some_and(|it| it.slow <= it.reads.plus(it.writes()).count / 100)
    });
    Some(warning(FindingKind::SlowRequests, title, advice).downgrade_to_note_if(are_rare))
}
