//! Draws a network partition: a shaded area behind each group of nodes, and the dividing line.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Condition, NodeNumber};
use coracle_ring::geometry::{Geometry, LabelDetail};
use coracle_ring::partition_line::{self, PartitionLine, line_boxes};
use coracle_ring::plane::{Point, Rect};
use yew::prelude::*;

use super::terminal_shape::call_line;
use crate::cluster_view::layout::groups;
use crate::cluster_view::use_view;
use crate::strings::raft as text;

#[component]
pub(crate) fn PartitionOverlay() -> Html {
    let ring = use_view((), |state, ()| state.geometry.clone());
    let groups = use_view((), |state, ()| {
        let groups = state.groups();
        if groups::are_contiguous(&state.ring(), &groups) { groups } else { Vec::new() }
    });
    // A group's size shows whether it has a quorum only if all nodes are running voters.
    let has_names = use_view((), |state, ()| {
        let mut nodes = state.lab.nodes.iter();
        state.is_focused()
            && nodes.all(|it| it.condition == Condition::Up && it.role != Role::Learner)
    });
    let cut = ring.partition_line;
    let reach = cut.map_or(ring.shade_radius, |cut| ring.shade_radius.min(cut.clearance - 4.0));
    let name = cut.and_then(|cut| cut.label_area);
    let cut_line = cut.map(|cut| (cut.start, cut.end));
    let lines = cut_line.into_iter().chain(use_view((), call_line));
    // Always reserve the space for a leader's replica count, so that labels do not move with every
    // write.
    let tallies = use_view((), |state, ()| {
        let leaders = state.lab.nodes.iter().filter(|node| node.role == Role::Leader);
        leaders.filter_map(|node| state.geometry.tally_area(node.id)).collect::<Vec<_>>()
    });
    let lines = lines.flat_map(|(start, end)| line_boxes(start, end, 20.0));
    let occupied: Vec<Rect> = lines.chain(name).chain(tallies).collect();
    let outline = |group: &Vec<NodeNumber>| {
        let places = group.iter().filter_map(|node| ring.position(*node));
        let corners: Vec<_> = places.map(|place| format!("{} {}", place.x, place.y)).collect();
        // A zero-length line is still drawn, thanks to its round caps.
        let path = format!("M{}Z", corners.join("L"));
        html! {
            <g class="group" data-testid="group" data-nodes={group_id(group)}>
                <path class="group-area" d={path} stroke-width={(2.0 * reach).to_string()} />
                if let Some(cut) = cut.filter(|_| has_names) {
                    { group_label(&ring, group, cut, &occupied) }
                }
            </g>
        }
    };
    html! {
        <g class="division">
            { for groups.iter().map(outline) }
            if let Some(PartitionLine { start, end, .. }) = cut {
                <path class="cut-line" data-testid="cut"
                    d={format!("M{} {}L{} {}", start.x, start.y, end.x, end.y)} />
                { for [start, end].map(|it| html! {
                    <circle class="cut-end" r="4.5" cx={it.x.to_string()} cy={it.y.to_string()} />
                }) }
            }
            if let Some(Point { x, y }) = name.map(Rect::centre) {
                <text class="cut-name" x={x.to_string()} y={y.to_string()}>
                    { text::PARTITION }{ " " }
                </text>
            }
        </g>
    }
}

/// Labels a group with its size, on its side of the partition line, if there is space.
fn group_label(
    ring: &Geometry,
    group: &[NodeNumber],
    cut: PartitionLine,
    occupied: &[Rect],
) -> Html {
    let count = ring.node_slots.len();
    let middle = partition_line::centroid(ring, group);
    let is_above = middle.y < cut.start.lerp(cut.end, 0.5).y;
    let outwards = cut.start.lerp(cut.end, 0.5).heading(middle);
    // A lone node's label is on its outer side, so offset the group's label to avoid overlapping
    // it.
    let wanted = match group {
        [_] if outwards.cos().abs() < 0.3 => {
            Point { x: middle.x + ring.shade_radius + 70.0, ..middle }
        }
        [_] => {
            let rise = if is_above { -20.0 } else { ring.shade_radius + 30.0 };
            Point { x: middle.x + 36.0 * outwards.cos().signum(), y: middle.y - rise }
        }
        _ => middle.moved_towards(outwards, ring.shade_radius + 70.0),
    };
    let ends = group.first().zip(group.last());
    let shade = ends.and_then(|(first, last)| ring.position(*first).zip(ring.position(*last)));
    let shade =
        shade.into_iter().flat_map(|(start, end)| line_boxes(start, end, 1.5 * ring.shade_radius));
    let occupied: Vec<Rect> = shade.chain(occupied.iter().copied()).collect();
    let has_room = count <= 3 && ring.labels == LabelDetail::Full && ring.radius >= 30.0;
    let place =
        has_room.then(|| ring.free_area_near(Rect::centred(wanted, 96.0, 44.0), 80, &occupied));
    let Some(Point { x, y }) = place.flatten().map(Rect::centre) else { return html! {} };
    let line = |y: f64, text: String| {
        html! {
            <text class="group-name" x={x.to_string()} y={y.to_string()}>{ text }{ " " }</text>
        }
    };
    html! {
        <>
            { line(y - 10.0, text::group(group.len(), count).to_owned()) }
            { line(y + 10.0, text::group_size(group.len(), count)) }
        </>
    }
}

fn group_id(group: &[NodeNumber]) -> String {
    group.iter().map(ToString::to_string).collect::<Vec<_>>().join("-")
}
