//! The members as a ring and as a table, and the numbers of the whole cluster.

use coracle_api::console::{Member, Report};
use coracle_core::trace::Role;
use coracle_ctl::findings::observation::{Observation, Trend};
use coracle_lab::protocol::Action;
use coracle_web::cluster_view::ActionSink;
use coracle_web::cluster_view::components::ring::RingArea;
use coracle_web::icon::{Icon, icon};
use coracle_web::strings::labels::faults::HEAL;
use yew::prelude::*;

use crate::activity::series::{lacks_p99, request_rate};
use crate::parts;
use crate::words::activity::number;
use crate::words::warnings::{STALLED_MS, has_slow_syncs, is_nearly_full};
use crate::words::{self, overview as text};

pub(super) fn members(seen: &Observation, actions: &ActionSink) -> Html {
    let rows = seen.members().zip(1..).map(|((member, trend), number)| row(number, member, trend));
    let heal = actions.on(Action::Heal(true));
    html! {
        <section class="box members" aria-label={text::MEMBERS}>
            <header>
                <h2>{ text::MEMBERS }</h2>
                if seen.is_demo() {
                    <small>{ text::DEMO_HINT }</small>
                    <button data-testid="heal" onclick={heal} title={text::HEAL_HINT}>
                        { icon(Icon::Heal) }{ HEAL }
                    </button>
                } else if let Some(own) = seen.member(seen.cluster.viewpoint) {
                    <small>{ text::serves_page(&words::member_name(own)) }</small>
                }
            </header>
            <div class="members-body">
                <RingArea />
                { parts::table("members", &text::MEMBER_COLUMNS, rows) }
            </div>
            { totals(seen) }
        </section>
    }
}

fn row(number: usize, member: &Member, trend: Trend) -> Html {
    let (status, is_trouble) = words::status(member, trend);
    let report = member.report.as_ref();
    let leads = report.is_some_and(|report| report.role == Role::Leader);
    let class =
        classes!("seat", leads.then_some("is-leader"), report.is_none().then_some("is-away"));
    let name = words::member_name(member);
    html! {
        <tr data-testid={format!("member-{number}")}>
            <th scope="row">
                <span class="member-name">
                    <span {class}>if leads { { icon(Icon::Crown) } }</span>
                    <span title={name.clone()}>
                        { name }{ " " }
                        if !is_trouble && report.is_some() {
                            <small class={classes!((!member.is_learner).then_some("hidden"))}>
                                { &status }
                            </small>
                        }
                    </span>
                </span>
            </th>
            if let Some(report) = report {
                { cells(report, trend, is_trouble.then_some(status)) }
            } else {
                <td colspan="7" class="no-report">
                    { marked(status, is_trouble) }
                    if !words::is_removed(member) { { " " }{ text::NO_FIGURES } }
                </td>
            }
        </tr>
    }
}

fn marked(value: String, is_bad: bool) -> Html {
    if is_bad {
        html! { <b class="is-bad">{ value }</b> }
    } else {
        value.into()
    }
}

fn cells(report: &Report, trend: Trend, trouble: Option<String>) -> Html {
    let absent = |reason: &str| html! { <small>{ reason }</small> };
    let disk = &report.disk;
    let log = match trend.lag.map(text::behind).or(trouble) {
        Some(trouble) => marked(trouble, true),
        None if report.refuses_clients => marked(text::DIFFERS.to_owned(), true),
        None if report.leader.is_some() => text::UP_TO_DATE.into(),
        None => absent(text::UNKNOWN),
    };
    let sample = report.recent.as_ref().map(|recent| &recent.sample);
    let rate = sample.and_then(request_rate).map(|rate| number(rate).into());
    let p99 = sample.filter(|it| !lacks_p99(it)).map(|sample| match sample.p99_ms() {
        Some(millis) => words::format_millis(millis).into(),
        None => absent(text::IDLE),
    });
    let (sync, period) = text::sync(disk, trend);
    let is_slow = has_slow_syncs(trend) || disk.stalled_ms >= STALLED_MS;
    let values = [
        Some(log),
        rate,
        p99,
        Some(html! { <span title={period}>{ marked(sync, is_slow) }</span> }),
        Some(marked(words::format_size(disk.size), is_nearly_full(report))),
        disk.free.map(|free| words::format_size(free).into()),
        Some(words::escape_hidden(&report.release).into()),
    ];
    let cell = |(label, value): (&&'static str, Option<Html>)| {
        html! { <td data-label={*label}>{ value.unwrap_or_else(|| absent(text::UNKNOWN)) }</td> }
    };
    text::MEMBER_COLUMNS[1..].iter().zip(values).map(cell).collect()
}

fn totals(seen: &Observation) -> Html {
    let Some(newest) = seen.newest_report() else { return html! {} };
    let reports = || seen.reports().map(|(_, report)| report);
    let mut alarms: Vec<_> = seen.alarms().iter().map(|(_, name)| name.as_str()).collect();
    alarms.sort_unstable();
    alarms.dedup();
    let expires = reports().flat_map(|it| &it.certificates).map(|it| it.expires).min();
    let left = expires.map(|expires| expires.saturating_sub((seen.cluster.now_ms / 1_000) as i64));
    let all = seen.members().filter(|(member, _)| !words::is_removed(member)).count();
    let reporting = reports().count();
    let counted = |number: u64, noun: &str| {
        let ending = if number == 1 { "" } else { "s" };
        html! { <><b>{ words::format_count(number) }</b>{ format!(" {noun}{ending}") }</> }
    };
    html! {
        <footer data-testid="totals">
            <span>{ counted(newest.keys, text::KEY) }</span>
            <span>{ text::REVISION }<b>{ words::format_count(newest.revision.unsigned_abs()) }</b></span>
            <span>{ counted(newest.leases, text::LEASE) }</span>
            <span>
                { counted(reports().map(|report| report.watchers).sum(), text::WATCHER) }
                if reporting < all { { text::on_some(reporting, all) } }
            </span>
            <span>{ marked(text::alarms(&alarms), !alarms.is_empty()) }</span>
            <span>{ marked(text::expiry(left), left.is_some_and(|left| left <= 0)) }</span>
        </footer>
    }
}
