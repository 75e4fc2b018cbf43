//! The table of the members, and the numbers of the whole cluster.

use coracle_api::console::{Member, Report};
use coracle_core::trace::Role;
use coracle_ctl::findings::observation::{Observation, Trend};
use yew::prelude::*;

use crate::parts;
use crate::words::warnings::{is_nearly_full, percent_of_quota};
use crate::words::{self, overview as text};

pub(super) fn members(seen: &Observation) -> Html {
    let rows = seen.members().zip(1..).map(|((it, trend), number)| row(seen, number, it, trend));
    html! {
        <section class="box members" aria-label={text::MEMBERS}>
            { parts::table("members", &text::MEMBER_COLUMNS, rows) }
            { totals(seen) }
        </section>
    }
}

fn row(seen: &Observation, number: usize, member: &Member, trend: Trend) -> Html {
    let (status, is_trouble) = words::status(member, trend);
    let leads = member.report.as_ref().is_some_and(|report| report.role == Role::Leader);
    let class = classes!("role", is_trouble.then_some("is-down"), leads.then_some("is-leading"));
    html! {
        <tr data-testid={format!("member-{number}")}>
            <th scope="row">
                <span class="member-name">
                    <span class="faint">{ number }</span>
                    <span>{ words::name(member) }</span>
                    <span {class}>{ status }</span>
                </span>
                if member.id == seen.cluster.viewpoint { <small>{ text::SERVES_PAGE }</small> }
            </th>
            if let Some(report) = &member.report {
                { cells(report, trend) }
            } else {
                <td colspan="4" class="faint">{ text::UNKNOWN }</td>
            }
        </tr>
    }
}

fn cells(report: &Report, trend: Trend) -> Html {
    let [_, applied, sync, size, free] = text::MEMBER_COLUMNS;
    let (duration, period) = text::sync(&report.disk, trend);
    let free_bytes = report.disk.free.map_or_else(|| text::UNKNOWN.into(), words::size);
    html! {
        <>
            <td data-label={applied}>
                { words::count(report.applied) }
                if let Some(lag) = trend.lag {
                    <small class="is-bad">{ text::behind(lag) }</small>
                } else if report.leader.is_some() {
                    <small>{ text::UP_TO_DATE }</small>
                }
            </td>
            <td data-label={sync}>{ duration }<small>{ period }</small></td>
            <td data-label={size}>
                { text::of_quota(&report.disk) }
                if let Some(percent) = percent_of_quota(report) {
                    { parts::meter(percent, is_nearly_full(report)) }
                }
            </td>
            <td data-label={free}>{ free_bytes }</td>
        </>
    }
}

fn totals(seen: &Observation) -> Html {
    let Some(newest) = seen.newest() else { return html! {} };
    let reports = || seen.reports().map(|(_, report)| report);
    let mut alarms: Vec<_> = seen.alarms().iter().map(|(_, name)| name.as_str()).collect();
    alarms.sort_unstable();
    alarms.dedup();
    let expires = reports().flat_map(|it| &it.certificates).map(|it| it.expires).min();
    let left = expires.map(|expires| expires.saturating_sub((seen.cluster.now_ms / 1_000) as i64));
    let totals = [
        (text::KEYS, words::count(newest.keys)),
        (text::REVISION, words::count(newest.revision.unsigned_abs())),
        (text::LEASES, words::count(newest.leases)),
        (text::WATCHERS, words::count(reports().map(|report| report.watchers).sum())),
        (text::ALARMS, if alarms.is_empty() { text::NONE.into() } else { alarms.join(", ") }),
        (text::CERTIFICATES, left.map_or_else(|| text::NONE.into(), text::expiry)),
    ];
    let total = |(name, value): (&str, String)| {
        html! { <div><dt>{ name }</dt><dd>{ value }</dd></div> }
    };
    html! { <dl class="totals" data-testid="totals">{ for totals.map(total) }</dl> }
}
