//! The content of the popover for a real member or link.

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

use crate::poll::use_api;
use crate::words::{self, overview as text};

pub(super) fn panel(seen: &Observation, selection: &Selection, can_write: bool) -> Html {
    let member = |node: NodeNumber| seen.cluster.members.get(usize::from(node).checked_sub(1)?);
    match *selection {
        Selection::Node(node) if let Some(member) = member(node) => html! {
            <>
                if member.process.is_some() { <NodeActions {node} /> }
                <div class="inspect" data-testid="member-panel">
                    if member.process.is_some() && can_write {
                        <><TryWrite key={node} {node} name={words::member_name(member)} /></>
                    }
                    <h2>{ words::member_name(member) }</h2>
                    { facts(member) }
                </div>
            </>
        },
        Selection::Link(a, b) if seen.is_demo() => html! { <LinkPanel {a} {b} /> },
        Selection::Link(a, b) if let Some((one, other)) = member(a).zip(member(b)) => {
            let ways = [(one, other), (other, one)].into_iter();
            let missing: Vec<_> = ways
                .filter(|(from, to)| cannot_reach(&seen.cluster, from, to))
                .map(|(from, to)| {
                    text::no_connection(&words::member_name(from), &words::member_name(to))
                })
                .collect();
            html! {
                <div class="inspect" data-testid="link-panel">
                    <h2>{ panels::link(&panels::both_ends(&words::member_name(one), &words::member_name(other))) }</h2>
                    <p>if missing.is_empty() { { text::CONNECTED } }{ missing.join(" ") }</p>
                    if let Some(trip) = seen.round_trip(one, other) {
                        <p>{ text::round_trip(trip.median_ms) }</p>
                    }
                </div>
            }
        }
        _ => html! {},
    }
}

fn facts(member: &Member) -> Html {
    let report = member.report.as_ref();
    let facts = [
        (text::ID, Some(format!("{:x}", member.id))),
        (text::PROCESS, member.process.as_ref().and_then(text::process_id)),
        (text::CLIENT_URLS, Some(member.client_urls.join(" "))),
        (text::PEER_URLS, Some(member.peer_urls.join(" "))),
        (text::RELEASE, report.map(|it| it.release.clone())),
        (text::LOG, report.map(|it| text::log(it.last_index, it.committed))),
        (text::APPLIED, report.map(|it| words::format_count(it.applied))),
        (text::QUOTA, report.and_then(|it| it.disk.quota).map(words::format_size)),
        (text::IN_USE, report.map(|it| words::format_size(it.disk.size_in_use))),
        (text::LEADER_CHANGES, report.map(|it| words::format_count(it.leader_changes))),
    ];
    let fact = |(name, value): (&str, Option<String>)| {
        Some(html! { <><dt>{ name }</dt><dd data-fact={name.to_owned()}>{ value? }</dd></> })
    };
    html! { <dl class="facts">{ for facts.into_iter().filter_map(fact) }</dl> }
}

#[derive(Properties, PartialEq)]
struct TryWriteProps {
    node: NodeNumber,
    name: String,
}

/// Writes a new key through one of the demo's members.
#[component]
fn TryWrite(props: &TryWriteProps) -> Html {
    let (api, node) = (use_api(), props.node);
    // The name of the outcome, for style sheets and tests, and its sentence.
    let outcome = use_state(|| ("none", String::new()));
    let onclick = {
        let (outcome, value) = (outcome.clone(), text::written_through(&props.name));
        Callback::from(move |_| {
            if outcome.0 == "waiting" {
                return;
            }
            outcome.set(("waiting", text::WRITING.into()));
            let (api, outcome) = (api.clone(), outcome.setter());
            let value = Some(Data(value.clone().into_bytes()));
            spawn_local(async move {
                let (key, began) = (format!("/demo/{}", dom::random_seed()), dom::now());
                let edit = Edit { key: key.as_bytes().into(), value, mod_revision: 0 };
                let result = api.call_member(Some(node), &edit).await;
                let took_ms = dom::now() - began;
                outcome.set(match result {
                    Ok(EditResult::Done { revision }) => {
                        ("done", text::written(&key, revision, took_ms))
                    }
                    Ok(EditResult::Conflict(_)) => {
                        ("failed", text::not_written(text::EXISTS, took_ms))
                    }
                    Err(error) => ("failed", text::not_written(&error.message(), took_ms)),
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
