//! The content of the popover for the selected member or link.

use coracle_api::console::{Data, Edit, EditResult, Member};
use coracle_ctl::findings::leadership::cannot_reach;
use coracle_ctl::findings::observation::Observation;
use coracle_lab::protocol::NodeNumber;
use coracle_web::cluster_view::Selection;
use coracle_web::cluster_view::components::link_panel::LinkPanel;
use coracle_web::cluster_view::components::node_menu::NodeActions;
use coracle_web::dom;
use coracle_web::strings::panels;
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::access::use_access;
use crate::poll::use_api;
use crate::strings::{self, overview as text};

/// The prefix of the keys that [`TryWrite`] creates.
const TEST_PREFIX: &str = "/demo/";

pub(super) fn panel(observation: &Observation, selection: &Selection) -> Html {
    let member =
        |node: NodeNumber| observation.cluster.members.get(usize::from(node).checked_sub(1)?);
    match *selection {
        Selection::Node(node) if let Some(member) = member(node) => html! {
            <>
                if member.process.is_some() && observation.can_inject_faults() {
                    <NodeActions {node} />
                }
                <div class="inspect" data-testid="member-panel">
                    if member.process.is_some() {
                        <><TryWrite key={node} {node} name={strings::member_name(member)} /></>
                    }
                    <h2>{ strings::member_name(member) }</h2>
                    { properties(member) }
                </div>
            </>
        },
        Selection::Link(a, b) if observation.can_inject_faults() => html! { <LinkPanel {a} {b} /> },
        Selection::Link(a, b) if let Some((one, other)) = member(a).zip(member(b)) => {
            let directions = [(one, other), (other, one)].into_iter();
            let missing: Vec<_> = directions
                .filter(|(from, to)| cannot_reach(&observation.cluster, from, to))
                .map(|(from, to)| {
                    text::no_connection(&strings::member_name(from), &strings::member_name(to))
                })
                .collect();
            let ends = panels::join_ends(&strings::member_name(one), &strings::member_name(other));
            html! {
                <div class="inspect" data-testid="link-panel">
                    <h2>{ panels::link_heading(&ends) }</h2>
                    <p>if missing.is_empty() { { text::CONNECTED } }{ missing.join(" ") }</p>
                    if let Some(rtt) = observation.round_trip(one, other) {
                        <p>{ text::round_trip(rtt.median_ms) }</p>
                    }
                </div>
            }
        }
        _ => html! {},
    }
}

fn properties(member: &Member) -> Html {
    let report = member.report.as_ref();
    let properties = [
        (text::ID, Some(format!("{:x}", member.id))),
        (text::PROCESS, member.process.as_ref().and_then(text::process_id)),
        (text::CLIENT_URLS, Some(member.client_urls.join(" "))),
        (text::PEER_URLS, Some(member.peer_urls.join(" "))),
        (text::RELEASE, report.map(|it| it.release.clone())),
        (text::LOG, report.map(|it| text::log_summary(it.last_index, it.committed))),
        (text::APPLIED, report.map(|it| strings::format_count(it.applied))),
        (text::QUOTA, report.and_then(|it| it.disk.quota).map(strings::format_size)),
        (text::IN_USE, report.map(|it| strings::format_size(it.disk.size_in_use))),
        (text::LEADER_CHANGES, report.map(|it| strings::format_count(it.leader_changes))),
    ];
    let property = |(name, value): (&str, Option<String>)| {
        Some(html! { <><dt>{ name }</dt><dd data-fact={name.to_owned()}>{ value? }</dd></> })
    };
    html! { <dl class="facts">{ for properties.into_iter().filter_map(property) }</dl> }
}

#[derive(Properties, PartialEq)]
struct TryWriteProps {
    node: NodeNumber,
    name: String,
}

/// A button that writes a new key through one of the demo's members.
#[component]
fn TryWrite(props: &TryWriteProps) -> Html {
    let (api, node) = (use_api(), props.node);
    // The write's outcome: an identifier for style sheets and tests, and a message for the user.
    let outcome = use_state(|| ("none", String::new()));
    let access = use_access();
    if !access.can_edit(TEST_PREFIX.as_bytes()) {
        return Html::default();
    }
    let onclick = {
        let (outcome, value) = (outcome.clone(), text::test_write_value(&props.name));
        Callback::from(move |_| {
            if outcome.0 == "waiting" {
                return;
            }
            outcome.set(("waiting", text::WRITING.into()));
            let (api, outcome) = (api.clone(), outcome.setter());
            let value = Some(Data(value.clone().into_bytes()));
            spawn_local(async move {
                let (key, started) = (format!("{TEST_PREFIX}{}", dom::random_seed()), dom::now());
                let edit = Edit { key: key.as_bytes().into(), value, ..Edit::default() };
                let result = api.call_member(Some(node), &edit).await;
                let took_ms = dom::now() - started;
                outcome.set(match result {
                    Ok(EditResult::Done { revision }) => {
                        ("done", text::write_succeeded(&key, revision, took_ms))
                    }
                    Ok(EditResult::Conflict(_)) => {
                        ("failed", text::write_failed(text::KEY_EXISTS, took_ms))
                    }
                    Err(error) => ("failed", text::write_failed(&error.message(), took_ms)),
                });
            });
        })
    };
    html! {
        <div class="try-write">
            <button data-testid="try-write" {onclick}>{ text::TRY_WRITE }</button>
            <p role="status" data-testid="write-result" data-outcome={outcome.0}>{ &outcome.1 }</p>
        </div>
    }
}
