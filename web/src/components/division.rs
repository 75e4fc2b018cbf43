//! The groups of a divided network, each on a tinted area.

use yew::prelude::*;

use crate::hooks::use_slice;
use crate::state::geometry::Point;
use crate::state::groups;

#[component]
pub(crate) fn Division() -> Html {
    let (ring, groups) = use_slice((), |state, ()| {
        let (nodes, groups) = (state.ring(), state.groups());
        let is_clear = groups::are_side_by_side(&nodes, &groups);
        (state.geometry.clone(), if is_clear { groups } else { Vec::new() })
    });
    let outline = |group: &Vec<u8>| {
        let places: Vec<_> = group.iter().filter_map(|node| ring.place(*node)).collect();
        let corner = |place: &Point| format!("{} {}", place.x, place.y);
        let corners: Vec<_> = places.iter().map(corner).collect();
        // A line without a length is still drawn with its round ends.
        let path = format!("M{}Z", corners.join("L"));
        let width = 2.0 * ring.reach;
        html! {
            <g class="group" data-testid="group" data-nodes={group_id(group)}>
                <path class="group-area" d={path} stroke-width={width.to_string()} />
            </g>
        }
    };
    html! { <g class="division">{ for groups.iter().map(outline) }</g> }
}

fn group_id(group: &[u8]) -> String {
    group.iter().map(ToString::to_string).collect::<Vec<_>>().join("-")
}
