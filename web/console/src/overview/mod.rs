//! The overview, which is the console's start page.
//!
//! | module | holds |
//! |---|---|
//! | [`findings`] | the health summary and the findings |
//! | [`standby`] | the replication from a primary, or its fence |
//! | [`stats`], [`trends`] | the four statistics, and their cards with charts |
//! | [`members`], [`panels`] | the ring and the table, and the popover of a member or a link |
//! | [`recent_events`] | the latest events |
//! | [`diagnostics`], [`usage`] | slow requests and self-healing events; the largest prefixes |

mod diagnostics;
pub(crate) mod findings;
mod members;
mod panels;
mod recent_events;
mod standby;
pub(crate) mod stats;
mod trends;
mod usage;

use std::rc::Rc;

use coracle_api::console::{GetTimeline, MemberResponses, Timeline};
use coracle_ctl::findings::observation::Observation;
use coracle_web::cluster_view::components::log_table::LogTable;
use coracle_web::cluster_view::components::popover::{Popover, PopoverPlacer};
use coracle_web::cluster_view::{PopoverMode as Scope, use_actions, use_view, use_view_control};
use coracle_web::dom;
use yew::prelude::*;

use self::findings::Findings;
pub(crate) use self::trends::BackupLagHistory;
use self::trends::HistoryCharts;
use self::usage::Prefixes;
use crate::activity::{DAY_SECS, DEFAULT_PERIOD_SECS, TimelineCache};
use crate::error::Error;
use crate::history::DeletedKeys;
use crate::poll::use_poll;
use crate::strings::health::Health;
use crate::strings::{self, overview as text};
use crate::widgets;

/// The poll intervals for the timelines of the last hour and of the last day.
const HOUR_POLL_MS: u32 = 5_000;
const DAY_POLL_MS: u32 = 600_000;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) observation: Rc<Observation>,
    pub(super) health: Health,
    pub(super) backup_lag: Rc<BackupLagHistory>,
    pub(super) cache: TimelineCache,
    /// Whether the server has stopped responding.
    pub(super) is_unreachable: bool,
}

#[component]
pub(super) fn Overview(
    Props { observation, health, backup_lag, cache, is_unreachable }: &Props,
) -> Html {
    let actions = use_actions();
    let slowest =
        stats::slowest_member(observation).map(|(member, _)| strings::member_name(member));
    let activity = use_activity_panels(cache, quota(observation), slowest);
    use_popover();
    let content = {
        let observation = observation.clone();
        Callback::from(move |selection| panels::panel(&observation, &selection))
    };
    html! {
        <div class="overview">
            <div class="first-screen" data-testid="first-screen">
                <Findings health={health.clone()} all={findings::all_findings(observation)}
                    {is_unreachable}
                    is_restricted={observation.cluster.is_restricted} />
                { standby::card(observation) }
                { trends::cards(observation, &activity.charts, backup_lag) }
                <div class="present">
                    { members::members(observation, &actions) }
                    <div id="panel-inspect" tabindex="-1"><Popover {content} /></div>
                    { recent_events::card(activity.events.clone()) }
                </div>
            </div>
            <div class="columns">
                <div class="column">
                    { diagnostics::slow_requests(observation) }
                    <DeletedKeys />
                    { diagnostics::self_healing(observation) }
                </div>
                <div class="column">
                    <Prefixes />
                    { widgets::section("logs", text::LOGS, html! { <LogTable /> }) }
                </div>
            </div>
        </div>
    }
}

/// The smallest of the members' quotas.
pub(crate) fn quota(observation: &Observation) -> Option<u64> {
    observation.reports().filter_map(|(_, report)| report.disk.quota).min()
}

/// The parts of the overview that are rendered from the members' activity history.
struct ActivityPanels {
    charts: HistoryCharts,
    events: Html,
}

/// A timeline response that is compared by pointer, because it is too large to compare by value.
struct TimelineRef(Option<Rc<MemberResponses<Timeline>>>);

impl PartialEq for TimelineRef {
    fn eq(&self, other: &TimelineRef) -> bool {
        self.0.as_ref().map(Rc::as_ptr) == other.0.as_ref().map(Rc::as_ptr)
    }
}

#[hook]
fn use_activity_panels(
    cache: &TimelineCache,
    quota: Option<u64>,
    slowest: Option<String>,
) -> Rc<ActivityPanels> {
    let last = |seconds| GetTimeline { seconds, until_ms: None };
    let hour = use_poll(last(trends::CHART_PERIOD_SECS), 0, |_, _| Some(HOUR_POLL_MS));
    let day =
        use_poll(last(DAY_SECS), 0, |_, found| Some(found.map_or(HOUR_POLL_MS, |_| DAY_POLL_MS)));
    // "Charts" has finer steps than the overview. Cache those too, for a member that fails now.
    let fine = use_poll(last(DEFAULT_PERIOD_SECS), 0, |_, _| Some(HOUR_POLL_MS));
    use_memo(TimelineRef(fine.value), |TimelineRef(fine)| {
        fine.iter().for_each(|fine| _ = cache.merge(&last(DEFAULT_PERIOD_SECS), fine));
    });
    let inputs = (TimelineRef(hour.value), TimelineRef(day.value), hour.error, quota, slowest);
    use_memo(inputs, |(TimelineRef(hour), TimelineRef(day), error, quota, slowest)| match hour {
        Some(hour) => {
            let hour = cache.merge(&last(trends::CHART_PERIOD_SECS), hour);
            let day = day.as_ref().map(|day| cache.merge(&last(DAY_SECS), day));
            let charts = HistoryCharts::new(&hour, *quota, slowest.as_deref());
            ActivityPanels { charts, events: recent_events::list(&hour, day.as_ref()) }
        }
        None => {
            let message =
                error.as_ref().map_or_else(|| strings::LOADING.to_owned(), Error::message);
            ActivityPanels {
                charts: HistoryCharts::placeholder(&message),
                events: widgets::muted_text(&message),
            }
        }
    })
}

/// Forwards key presses to the ring diagram, and keeps its popover positioned.
#[hook]
fn use_popover() {
    let (control, actions) = (use_view_control(), use_actions());
    let has_popover = use_view((), |state, ()| state.popover != Scope::Closed);
    use_effect_with(control.clone(), |control| {
        let (key_control, control) = (control.clone(), control.clone());
        let keys = dom::on_key(move |key| key_control.handle_live_key(key, &actions));
        move || {
            drop(keys);
            control.select(None);
        }
    });
    use_effect_with((has_popover, control), |(has_popover, control)| {
        let (control, mut placer) = (control.clone(), PopoverPlacer::default());
        // Nothing else in the console is animated, so request frames only while a popover is open.
        let frames =
            has_popover.then(|| dom::FrameLoop::new(move || placer.update(&control.read(), None)));
        move || drop(frames)
    });
}
