//! What is wrong with a real cluster, and what its operator can do about it.

use coracle_api::console::{Data, Member, Process, Report};
use coracle_api::hidden::visible;
use serde::Serialize;

pub use super::backup::newest_backup;
use super::observation::{Observation, Trend};
use super::standing::{Standing, asker, standing};
use super::words::{count, duration, list, millis, name, names, phases, plural};
use super::{
    audit, backup, callers, causes, clocks, differences, dry_runs, failures, reach, space,
};

/// From this mean duration of several syncs on, a disk is slow. etcd recommends 10 ms at most.
pub const SLOW_SYNC_MS: f64 = 25.0;
const SYNCS_MIN: u64 = 5;
pub const STALLED_MS: u64 = 1_000;
/// The percentage of the quota from which a warning appears.
const NEARLY_FULL: u64 = 80;
/// A slow request causes a warning for this long.
const RECENT_MS: u64 = 60_000;
/// A certificate causes a warning in the last fifth of its lifetime, but for at most 30 days. Tools
/// that renew short-lived ones usually do so when a third is left.
const EXPIRY_PART: i64 = 5;
const EXPIRY_SECONDS: i64 = 30 * 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Requests fail, or one more failure can make them fail.
    Critical,
    Warning,
    /// It is over or does no harm, but may explain what users have noticed.
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Warning {
    pub severity: Severity,
    /// The name for scripts and tests.
    pub kind: &'static str,
    pub title: String,
    pub advice: String,
    pub commands: Vec<String>,
    /// The console's view with the details.
    #[serde(skip)]
    pub details: Option<Details>,
    /// How the console shows the advice.
    #[serde(skip)]
    pub layout: Layout,
    /// The index of the command that cannot be undone.
    #[serde(skip)]
    pub irreversible: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    Whole,
    /// Only this remedy, so that it fits on one line.
    Brief(String),
    /// The advice in parts, around an error that it quotes.
    Quote {
        before: String,
        label: String,
        error: String,
        after: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Details {
    Charts,
    Clients,
    /// The preview that brings this prefix back to this revision.
    Undo(Data, i64),
}

pub(super) fn warning(kind: &'static str, title: String, advice: impl Into<String>) -> Warning {
    Warning {
        severity: Severity::Warning,
        kind,
        title,
        advice: advice.into(),
        commands: vec![],
        details: None,
        layout: Layout::Whole,
        irreversible: None,
    }
}

impl Warning {
    pub(super) fn critical(self) -> Warning {
        Warning { severity: Severity::Critical, ..self }
    }

    pub(super) fn note_if(self, is_harmless: bool) -> Warning {
        if is_harmless { Warning { severity: Severity::Note, ..self } } else { self }
    }

    pub(super) fn see(self, details: Details) -> Warning {
        Warning { details: Some(details), ..self }
    }

    /// Adds a command of etcdctl for these members.
    pub(super) fn command(self, members: &[&Member], arguments: &str) -> Warning {
        self.command_of("etcdctl", members, arguments)
    }

    /// Adds the command that removes `member`, to be sent to `contact`.
    pub(super) fn removal(self, contact: &[&Member], member: &Member) -> Warning {
        let found = Warning { irreversible: Some(self.commands.len()), ..self };
        found.command(contact, &format!("member remove {:x}", member.id))
    }

    pub(super) fn command_of(mut self, tool: &str, members: &[&Member], arguments: &str) -> Self {
        // Members choose their URLs, and the operator pastes the command into a shell.
        let is_safe = |url: &&String| {
            url.chars().all(|letter| letter.is_ascii_alphanumeric() || ":/._-[]".contains(letter))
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
pub fn warnings(seen: &Observation) -> Vec<Warning> {
    let mut all: Vec<_> =
        [leadership(seen), corruption(seen), space::quota(seen), reach::silence(seen)]
            .into_iter()
            .flatten()
            .collect();
    all.extend(backup::all(seen));
    all.extend(dry_runs::all(seen));
    all.splice(0..0, differences::all(seen));
    for (member, trend) in seen.members() {
        all.extend(reach::connections(seen, member));
        match &member.report {
            None => all.extend(absence(seen, member)),
            Some(report) => {
                all.extend(ignored_force(member, report));
                all.extend(reach::one_way(seen, member));
                all.extend(foreign_join(member, report).or_else(|| dry_runs::of(member, report)));
                all.extend(lag(member, trend).filter(|_| !differences::concerns(seen, member)));
                all.extend(
                    slow_disk(member, report, trend)
                        .or_else(|| failures::long_syncs(member, report)),
                );
                all.extend(audit::dropped_lines(member, report));
                all.extend(space::free_space(member, report));
                all.extend(super::private_folders::of(member, report));
            }
        }
    }
    all.extend(callers::all(seen));
    all.extend(audit::failing_clients(seen));
    all.extend(causes::all(seen));
    all.extend(failures::all(seen));
    all.extend(clocks::all(seen));
    all.extend(space::outlook(seen));
    all.extend(certificates(seen));
    all.extend(slow_requests(seen).or_else(|| failures::slow_percentile(seen)));
    // Errors and events can quote names too.
    for warning in &mut all {
        warning.title = visible(&warning.title);
        warning.advice = visible(&warning.advice);
        if let Layout::Quote { before, label, error, after } = &mut warning.layout {
            [before, label, error, after].into_iter().for_each(|part| *part = visible(part));
        }
    }
    all.sort_by_key(|warning| warning.severity);
    all
}

/// A member to which commands for the whole cluster can be sent, if there is one.
pub(super) fn contact(seen: &Observation) -> Vec<&Member> {
    let led = seen.reports().filter(|(member, it)| !member.is_learner && it.leader.is_some());
    led.map(|(member, _)| member).take(1).collect()
}

fn ignored_force(member: &Member, report: &Report) -> Option<Warning> {
    let title = format!("{} has no quorum, and has ignored --force-new-cluster", name(member));
    Some(warning("ignored-force", title, report.ignored_force.clone()?).critical())
}

fn leadership(seen: &Observation) -> Option<Warning> {
    let title = match standing(seen) {
        Standing::Led(..) => return None,
        Standing::Minority(_) if seen.is_demo() => {
            "Quorum lost: no majority of the members responds".into()
        }
        Standing::Minority(_) => format!("{} cannot reach a majority", asker(seen)),
        Standing::Unconfirmed(leader) if reach::is_cut_from_asker(seen, leader) => {
            let title = format!("{} cannot reach the leader {}", asker(seen), name(leader));
            let others = reach::witnesses(seen, leader);
            let advice = format!(
                "The leader still responds to {}. Send clients there and repair the link.",
                names(&others)
            );
            return Some(warning("leader", title, advice).critical());
        }
        Standing::Unconfirmed(_) | Standing::Leaderless => "No leader is confirmed".into(),
    };
    if seen.is_demo() {
        let advice = "An election takes a few seconds. It needs a majority of the voting members, \
                      and cannot succeed across cut or very slow links. “Repair everything” clears \
                      all faults.";
        return Some(warning("leader", title, advice).critical());
    }
    let advice = "Query each member directly. Start those that are down, and check the network \
                  between their peer URLs. Restore a snapshot only if a majority is permanently \
                  lost.";
    let all: Vec<_> = seen.cluster.members.iter().collect();
    Some(warning("leader", title, advice).critical().command(&all, "endpoint status -w table"))
}

/// A member without a report, if the reason is known.
pub(super) fn absence(seen: &Observation, member: &Member) -> Option<Warning> {
    let name = name(member);
    let again = "Click it in the diagram and choose “Restart”.";
    let mut found = match (&member.process, &member.error) {
        (Some(Process::Removed), _) => return None,
        (Some(Process::Killed), _) => warning("down", format!("{name} was killed"), again),
        (Some(Process::Stopped(line)), _) => {
            let advice = format!("{again} The last line of its log: {line}");
            warning("down", format!("{name} has exited unexpectedly"), advice)
        }
        (Some(Process::Paused(_)), _) => {
            let advice = "Click it in the diagram and choose “Continue”.";
            warning("down", format!("{name} is paused"), advice)
        }
        (_, None) => {
            let advice = "It responds, but either its release has no console or its member list \
                          differs. In the first case, upgrade it. In the second, replace it unless \
                          it catches up: it may be running on an old copy of its data.";
            let found = warning("release", format!("{name} sends no report"), advice);
            let found = found.command(&[member], "endpoint status -w table");
            return Some(found.command(&[member], "member list"));
        }
        (None, Some(_)) if member.name.is_empty() => {
            let advice = "Start it with --initial-cluster-state=existing, or remove it.";
            let title = format!("{name} was added but has never started");
            match contact(seen)[..] {
                [] => {
                    warning("unstarted", title, "Start it with --initial-cluster-state=existing.")
                }
                ref contact => warning("unstarted", title, advice).removal(contact, member),
            }
        }
        (_, Some(_)) => return None,
    };
    found.advice += &reach::since(seen, member);
    Some(if member.is_learner { found } else { found.critical() })
}

fn foreign_join(member: &Member, report: &Report) -> Option<Warning> {
    let name = name(member);
    let title = format!("--join on {name} points to another cluster");
    let advice = format!(
        "That cluster responds at {}. A member that has data keeps it and never joins another \
         cluster. If {name} belongs in that cluster, stop it, move its data aside, and start it \
         again. Otherwise correct --join and restart {name}, which needs that flag to rejoin after \
         losing its disk.",
        list(&report.foreign_join_urls)
    );
    (!report.foreign_join_urls.is_empty()).then(|| warning("foreign-join", title, advice))
}

fn lag(member: &Member, trend: Trend) -> Option<Warning> {
    let entries = if trend.lag? == 1 { "entry" } else { "entries" };
    let title = format!("{} lags by {} {entries}", name(member), count(trend.lag?));
    let advice = "Its serializable reads and watches are stale. After a restart it catches up \
                  automatically; otherwise check its disk and its link to the leader.";
    Some(warning("lag", title, advice).command(&[member], "endpoint status -w table"))
}

fn slow_disk(member: &Member, report: &Report, trend: Trend) -> Option<Warning> {
    let (name, stalled_ms) = (name(member), report.disk.stalled_ms);
    if stalled_ms >= STALLED_MS {
        let title =
            format!("A write on {name} has waited {} for the disk", millis(stalled_ms as f64));
        let advice = "Check the device with iostat -x and the kernel log. Replace the member if \
                      its disk has failed.";
        return Some(warning("stalled", title, advice).critical());
    }
    let title = format!("The disk of {name} takes {} per sync", millis(trend.sync_ms));
    let remedy = "should take less than 10 ms. Move other programs off this disk, or put the WAL \
                  on a faster one with --wal-dir.";
    let advice = format!("That is the mean of its last {} syncs; one {remedy}", count(trend.syncs));
    let found = warning("slow-disk", title, advice).see(Details::Charts);
    has_slow_syncs(trend)
        .then(|| Warning { layout: Layout::Brief(format!("One {remedy}")), ..found })
}

pub fn has_slow_syncs(trend: Trend) -> bool {
    trend.sync_ms >= SLOW_SYNC_MS && trend.syncs >= SYNCS_MIN
}

/// The percentage of its quota that a member uses.
pub fn percent_of_quota(report: &Report) -> Option<u64> {
    report.disk.size.saturating_mul(100).checked_div(report.disk.quota?)
}

pub fn is_nearly_full(report: &Report) -> bool {
    percent_of_quota(report).is_some_and(|percent| percent >= NEARLY_FULL)
}

fn corruption(seen: &Observation) -> Option<Warning> {
    seen.has_alarm("CORRUPT").then(|| {
        let advice = "The members' data has diverged. Stop the member whose hash differs, compare \
                      its keys with coracle utl diff, and move its data aside. Then disarm the \
                      alarm and start that member: it cannot fetch the data while the alarm is \
                      active.";
        warning("corrupt", "The CORRUPT alarm is active: writes are rejected".into(), advice)
            .critical()
            .command(&contact(seen), "endpoint hashkv --cluster -w table")
            .command(&contact(seen), "alarm disarm")
    })
}

/// Certificates are often issued together, so one warning lists all that expire soon.
fn certificates(seen: &Observation) -> Option<Warning> {
    let mut soon = Vec::new();
    for (member, report) in seen.reports() {
        for certificate in &report.certificates {
            let left = certificate.expires.saturating_sub((seen.cluster.now_ms / 1_000) as i64);
            let place = format!("{} of {}", certificate.flag, name(member));
            let lifetime = certificate.expires.saturating_sub(certificate.begins);
            let notice = (lifetime / EXPIRY_PART).clamp(1, EXPIRY_SECONDS);
            soon.extend((left < notice).then_some((left, place)));
        }
    }
    let (left, first) = soon.iter().min()?;
    let time = duration(left.unsigned_abs());
    let when = if *left > 0 { format!("expires in {time}") } else { format!("expired {time} ago") };
    let places: Vec<_> = soon.iter().map(|(_, place)| place.clone()).collect();
    let advice = format!(
        "New connections fail with an expired certificate. Renew {}. If this warning persists, \
         restart one member at a time.",
        list(&places)
    );
    let found = warning("certificate", format!("The certificate in {first} {when}"), advice);
    Some(if *left > 0 { found } else { found.critical() })
}

fn slow_requests(seen: &Observation) -> Option<Warning> {
    let all = seen.reports().flat_map(|(at, it)| it.slow_requests.iter().map(move |it| (at, it)));
    let recent = all.filter(|(_, it)| seen.cluster.now_ms.saturating_sub(it.at_ms) < RECENT_MS);
    let recent: Vec<_> = recent.collect();
    let (member, slowest) = recent.iter().max_by_key(|(_, request)| request.took_ms)?;
    let longest = millis(slowest.took_ms as f64);
    // A report has only the latest ones.
    let requests = plural(recent.len() as u64, "slow request");
    let title = format!("At least {requests} in the last minute, up to {longest}");
    let spent = match &slowest.phases[..] {
        [] => String::new(),
        spent => format!(
            "The slowest, {} on {}, needed about {}. ",
            slowest.method,
            name(member),
            phases(spent)
        ),
    };
    let advice = if slowest.method.contains("Range") && !slowest.method.contains("Delete") {
        spent + "Paginate large ranges (--limit), and check the leader and the links."
    } else {
        spent + "Check the leader, the disks and the links."
    };
    // Up to one in a hundred is usual on a busy machine.
    let are_rare = recent.iter().all(|(member, _)| {
        let sample = member.report.as_ref().and_then(|it| it.recent.as_ref()).map(|it| &it.sample);
        sample.is_some_and(|it| it.slow <= it.reads.plus(it.writes()).count / 100)
    });
    Some(warning("slow-requests", title, advice).note_if(are_rare))
}
