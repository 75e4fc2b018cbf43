//! The console's first screen, and the lists below it.
//!
//! | module | holds |
//! |---|---|
//! | [`findings`] | the sentence about the health, and the findings |
//! | [`figures`], [`trends`] | the four figures, and their cards with charts |
//! | [`members`], [`panels`] | the ring and the table, and the popover of a member or a link |
//! | [`recent`] | the latest events |
//! | [`journal`], [`usage`] | slow requests and repairs, and the largest prefixes |

pub(crate) mod figures;
pub(crate) mod findings;
mod journal;
mod members;
mod panels;
mod recent;
mod trends;
mod usage;

use std::rc::Rc;

use coracle_api::console::{GetTimeline, MemberResponses, Session, Timeline};
use coracle_ctl::findings::observation::Observation;
use coracle_web::cluster_view::components::log_table::LogTable;
use coracle_web::cluster_view::components::popover::{Popover, PopoverPlacer};
use coracle_web::cluster_view::{PopoverMode as Extent, use_actions, use_view, use_view_control};
use coracle_web::dom;
use yew::prelude::*;

use self::findings::Findings;
pub(crate) use self::trends::Lags;
use self::trends::Past;
use self::usage::Prefixes;
use crate::activity::{Archive, DAY};
use crate::api::Error;
use crate::parts;
use crate::past::DeletedKeys;
use crate::poll::use_poll;
use crate::words::health::Health;
use crate::words::{self, overview as text};

/// The pauses between two requests for the last hour, and for the last day.
const HOUR_PAUSE_MS: u32 = 5_000;
const DAY_PAUSE_MS: u32 = 600_000;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) seen: Rc<Observation>,
    pub(super) health: Health,
    pub(super) lags: Rc<Lags>,
    pub(super) archive: Archive,
    /// Whether the server has stopped answering.
    pub(super) is_old: bool,
    pub(super) session: Rc<Session>,
}

#[component]
pub(super) fn Overview(Props { seen, health, lags, archive, is_old, session }: &Props) -> Html {
    let actions = use_actions();
    let slowest = figures::slowest(seen).map(|(member, _)| words::member_name(member));
    let recorded = use_recorded(archive, quota(seen), slowest);
    use_popover();
    let content = {
        let seen = seen.clone();
        let can_write = session.can_write;
        Callback::from(move |selection| panels::panel(&seen, &selection, can_write))
    };
    html! {
        <div class="overview">
            <div class="first-screen" data-testid="first-screen">
                <Findings health={health.clone()} all={findings::all_findings(seen)} {is_old}
                    is_restricted={seen.cluster.is_restricted} />
                { trends::cards(seen, &recorded.past, lags) }
                <div class="present">
                    { members::members(seen, &actions) }
                    <div id="panel-inspect" tabindex="-1"><Popover {content} /></div>
                    { recent::card(recorded.events.clone()) }
                </div>
            </div>
            <div class="columns">
                <div class="column">
                    { journal::slow_requests(seen) }
                    <DeletedKeys />
                    { journal::self_healing(seen) }
                </div>
                <div class="column">
                    <Prefixes />
                    { parts::section("logs", text::LOGS, html! { <LogTable /> }) }
                </div>
            </div>
        </div>
    }
}

/// The smallest of the members' quotas.
pub(crate) fn quota(seen: &Observation) -> Option<u64> {
    seen.reports().filter_map(|(_, report)| report.disk.quota).min()
}

/// What the first screen draws from the members' records.
struct Recorded {
    past: Past,
    events: Html,
}

/// A response that is compared by its address, because it is large.
struct Fetched(Option<Rc<MemberResponses<Timeline>>>);

impl PartialEq for Fetched {
    fn eq(&self, other: &Fetched) -> bool {
        self.0.as_ref().map(Rc::as_ptr) == other.0.as_ref().map(Rc::as_ptr)
    }
}

#[hook]
fn use_recorded(archive: &Archive, quota: Option<u64>, slowest: Option<String>) -> Rc<Recorded> {
    let last = |seconds| GetTimeline { seconds, until_ms: None };
    let hour = use_poll(last(trends::SECONDS), 0, |_, _| Some(HOUR_PAUSE_MS));
    let day =
        use_poll(last(DAY), 0, |_, found| Some(found.map_or(HOUR_PAUSE_MS, |_| DAY_PAUSE_MS)));
    let inputs = (Fetched(hour.value), Fetched(day.value), hour.error, quota, slowest);
    use_memo(inputs, |(Fetched(hour), Fetched(day), error, quota, slowest)| match hour {
        Some(hour) => {
            let hour = archive.complete(&last(trends::SECONDS), hour);
            let day = day.as_ref().map(|day| archive.complete(&last(DAY), day));
            let past = Past::new(&hour, *quota, slowest.as_deref());
            Recorded { past, events: recent::list(&hour, day.as_ref()) }
        }
        None => {
            let instead = error.as_ref().map_or_else(|| words::LOADING.to_owned(), Error::message);
            Recorded { past: Past::absent(&instead), events: parts::faint(&instead) }
        }
    })
}

/// Passes keys to the ring, and keeps its popover in place.
#[hook]
fn use_popover() {
    let (control, actions) = (use_view_control(), use_actions());
    let has_popover = use_view((), |state, ()| state.popover != Extent::Closed);
    use_effect_with(control.clone(), |control| {
        let (keyed, control) = (control.clone(), control.clone());
        let keys = dom::on_key(move |key| keyed.handle_live_key(key, &actions));
        move || {
            drop(keys);
            control.select(None);
        }
    });
    use_effect_with((has_popover, control), |(has_popover, control)| {
        let (control, mut placer) = (control.clone(), PopoverPlacer::default());
        // Nothing else in the console moves, so it needs no animation frames without a popover.
        let frames =
            has_popover.then(|| dom::FrameLoop::new(move || placer.update(&control.read(), None)));
        move || drop(frames)
    });
}
