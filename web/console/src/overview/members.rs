//! Renders the members as a ring diagram and as a table, and the cluster-wide totals.

use coracle_api::console::{Member, Report};
use coracle_core::trace::Role;
use coracle_ctl::findings::observation::{Observation, Trend};
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::ActionSink;
use coracle_web::cluster_view::components::ring::RingArea;
use coracle_web::icon::{Icon, icon};
use coracle_web::strings::labels::faults::HEAL;
use yew::prelude::*;

use crate::activity::series::request_rate;
use crate::strings::activity::format_number;
use crate::strings::warnings::{DISK_STALL_MS, has_slow_syncs, is_nearly_full};
use crate::strings::{self, overview as text};
use crate::widgets;

pub(super) fn members(observation: &Observation, actions: &ActionSink) -> Html {
    let rows =
        observation.members().zip(1..).map(|((member, trend), number)| row(number, member, trend));
    let heal = actions.on(Action::Heal(true));
    html! {
        <section class="box members" aria-label={text::MEMBERS}>
            <header>
                <h2>{ text::MEMBERS }</h2>
                if observation.can_inject_faults() {
                    <small>{ text::DEMO_HINT }</small>
                    <button data-testid="heal" onclick={heal} title={text::HEAL_HINT}>
                        { icon(Icon::Heal) }{ HEAL }
                    </button>
                } else if observation.is_demo() {
                    <small>{ strings::permissions::FAULTS_RESTRICTED }</small>
                } else if let Some(local) = observation.member(observation.cluster.viewpoint) {
                    <small>{ text::serving_member_note(&strings::member_name(local)) }</small>
                }
            </header>
            <div class="members-body">
                <RingArea />
                { widgets::table("members", &text::MEMBER_COLUMNS, rows) }
            </div>
            { totals(observation) }
        </section>
    }
}

fn row(number: usize, member: &Member, trend: Trend) -> Html {
    let (status, is_unhealthy) = strings::status(member, trend);
    let report = member.report.as_ref();
    let is_leader = report.is_some_and(|report| report.role == Role::Leader);
    let class =
        classes!("seat", is_leader.then_some("is-leader"), report.is_none().then_some("is-away"));
    let name = strings::member_name(member);
    html! {
        <tr data-testid={format!("member-{number}")}>
            <th scope="row">
                <span class="member-name">
                    <span {class}>if is_leader { { icon(Icon::Crown) } }</span>
                    <span title={name.clone()}>
                        { name }{ " " }
                        if !is_unhealthy && report.is_some() {
                            <small class={classes!((!member.is_learner).then_some("hidden"))}>
                                { &status }
                            </small>
                        }
                    </span>
                </span>
            </th>
            if let Some(report) = report {
                { cells(report, trend, is_unhealthy.then_some(status)) }
            } else {
                <td colspan="7" class="no-report">
                    { highlight_if(status, is_unhealthy) }
                    if !strings::is_removed(member) { { " " }{ text::NO_STATS } }
                </td>
            }
        </tr>
    }
}

fn highlight_if(value: String, is_bad: bool) -> Html {
    if is_bad {
        html! { <b class="is-bad">{ value }</b> }
    } else {
        value.into()
    }
}

fn cells(report: &Report, trend: Trend, problem: Option<String>) -> Html {
    let placeholder = |reason: &str| html! { <small>{ reason }</small> };
    let disk = &report.disk;
    let log = match trend.lag.map(text::entry_lag_label).or(problem) {
        Some(problem) => highlight_if(problem, true),
        None if report.refuses_clients => highlight_if(text::DIVERGED.to_owned(), true),
        None if report.leader.is_some() => text::UP_TO_DATE.into(),
        None => placeholder(text::UNKNOWN),
    };
    let sample = report.recent.as_ref().map(|recent| &recent.sample);
    let rate = sample.and_then(request_rate).map(|rate| format_number(rate).into());
    let p99 = sample.map(|sample| match sample.p99_ms() {
        Some(millis) => strings::format_millis(millis).into(),
        None => placeholder(text::IDLE),
    });
    let (sync, period) = text::sync_latency(disk, trend);
    let is_slow = has_slow_syncs(trend) || disk.stalled_ms >= DISK_STALL_MS;
    let values = [
        Some(log),
        rate,
        p99,
        Some(html! { <span title={period}>{ highlight_if(sync, is_slow) }</span> }),
        Some(highlight_if(strings::format_size(disk.size), is_nearly_full(report))),
        disk.free.map(|free| strings::format_size(free).into()),
        Some(strings::escape_hidden(&report.release).into()),
    ];
    let cell = |(label, value): (&&'static str, Option<Html>)| {
        html! {
            <td data-label={*label}>{ value.unwrap_or_else(|| placeholder(text::UNKNOWN)) }</td>
        }
    };
    text::MEMBER_COLUMNS[1..].iter().zip(values).map(cell).collect()
}

fn totals(observation: &Observation) -> Html {
    let Some(newest) = observation.newest_report() else { return html! {} };
    let reports = || observation.reports().map(|(_, report)| report);
    let alarms = observation.alarms().iter().map(|alarm| match observation.is_fence(alarm) {
        true => strings::standby::FENCE_ALARM,
        false => alarm.1.as_str(),
    });
    let mut alarms = Vec::from_iter(alarms);
    alarms.sort_unstable();
    alarms.dedup();
    let expires = reports().flat_map(|it| &it.certificates).map(|it| it.expires).min();
    let left =
        expires.map(|expires| expires.saturating_sub((observation.cluster.now_ms / 1_000) as i64));
    let all = observation.members().filter(|(member, _)| !strings::is_removed(member)).count();
    let reporting = reports().count();
    let counted = |number: u64, noun: &str| {
        let suffix = if number == 1 { "" } else { "s" };
        html! { <><b>{ strings::format_count(number) }</b>{ format!(" {noun}{suffix}") }</> }
    };
    html! {
        <footer data-testid="totals">
            <span>{ counted(newest.keys, text::KEY) }</span>
            <span>
                { text::REVISION }<b>{ strings::format_count(newest.revision.unsigned_abs()) }</b>
            </span>
            <span>{ counted(newest.leases, text::LEASE) }</span>
            <span>
                { counted(reports().map(|report| report.watchers).sum(), text::WATCHER) }
                if reporting < all { { text::partial_suffix(reporting, all) } }
            </span>
            <span>{ highlight_if(text::alarms(&alarms), !alarms.is_empty()) }</span>
            <span>
                { highlight_if(text::certificate_expiry(left),
                    left.is_some_and(|left| left <= 0)) }
            </span>
        </footer>
    }
}
