//! Concept diagrams (keys, leases, watchers and so on), drawn from the cluster's state. They are
//! HTML with a caption, so screen readers can read them, and their font grows until they fill the
//! stage.
//!
//! | module | holds |
//! |---|---|
//! | [`contents`] | queries the engine |
//! | [`scene`] | the query results at the displayed time |
//! | [`actor`] | a client or a command in a picture |
//! | [`keys`] | keys in order, with the range of a request |
//! | [`revisions`] | keys over revisions |
//! | [`leases`] | leases with their time, keys and clients |
//! | [`watchers`] | watchers with their events |
//! | [`transaction`] | comparisons and branches |
//! | [`queue`] | locks and elections |
//! | [`kubernetes`] | desired and actual objects |
//! | [`storage`] | size, quota and snapshots |
//! | [`diagram`] | the run over time |

mod actor;
pub(crate) mod contents;
pub(crate) mod diagram;
mod keys;
mod kubernetes;
mod leases;
mod queue;
mod revisions;
pub(crate) mod scene;
mod storage;
mod transaction;
mod watchers;

use coracle_lab::protocol::{ClientView, Program};
use coracle_lessons::lesson::Picture;
use yew::prelude::*;

use self::scene::Scene;
use crate::control::use_slice;
use crate::dom;
use crate::strings::{pictures as text, timeline};

/// A rendered picture: its caption and its content.
type RenderedPicture = (String, Html);

/// Whether [`ConceptDiagrams`] shows this picture.
pub(crate) fn is_concept_diagram(picture: &Picture) -> bool {
    !matches!(picture, Picture::Cluster | Picture::Logs | Picture::Diagram)
}

/// The picture that needs the whole width, below the others.
pub(crate) fn full_width_picture(pictures: &[Picture]) -> Html {
    html! { if pictures.contains(&Picture::Diagram) { <diagram::Diagram /> } }
}

/// Shows the selected concept diagrams.
#[component]
pub(crate) fn ConceptDiagrams() -> Html {
    let (pictures, scene) = use_slice((), |state, ()| (state.pictures(), Scene::from_state(state)));
    let area = use_node_ref();
    let fitted = area.clone();
    use_effect(move || fitted.cast().iter().for_each(dom::layout::fit_font));
    use_effect_with(area.clone(), |area| {
        let watch = area.cast().and_then(|area| dom::SizeObserver::of(area, dom::layout::fit_font));
        move || drop(watch)
    });
    let Some(scene) = scene else {
        return html! {
            <div ref={area} class="ideas" aria-busy="true">
                <p class="ideas-note">{ timeline::REPLAYING_PAST }</p>
            </div>
        };
    };
    let is_drawn = |client: &&ClientView| {
        pictures.contains(&Picture::Cluster) || pictures.contains(&picture_for(&client.does))
    };
    let others: Vec<_> = scene.clients.iter().filter(|client| !is_drawn(client)).collect();
    let is_loading = scene.store.revision == 0 && !scene.is_stale;
    html! {
        <div ref={area} class="ideas" aria-busy={is_loading.to_string()}>
            if scene.is_stale { <p class="ideas-note">{ text::stale_note(scene.is_rewound) }</p> }
            <div class="figures">{ for pictures.iter().filter_map(|it| figure(*it, &scene)) }</div>
            if !others.is_empty() {
                <div class="other-clients">{ for others.into_iter().map(actor::client) }</div>
            }
        </div>
    }
}

/// The picture in which clients that run this program are shown.
fn picture_for(program: &Program) -> Picture {
    match program {
        Program::Watch { .. } | Program::WatchOnly { .. } => Picture::Watchers,
        Program::Orders { .. } | Program::Cache { .. } => Picture::Cluster,
        Program::Register { .. } => Picture::Leases,
        Program::Lock { .. } | Program::Elect { .. } => Picture::Queue,
        Program::Copies { .. } | Program::Mirrors { .. } => Picture::Kubernetes,
    }
}

fn figure(picture: Picture, scene: &Scene) -> Option<Html> {
    let (caption, content) = match picture {
        Picture::Cluster | Picture::Logs | Picture::Diagram => return None,
        Picture::Keys => keys::draw(scene),
        Picture::Revisions => revisions::draw(scene),
        Picture::Leases => leases::draw(scene),
        Picture::Watchers => watchers::draw(scene),
        Picture::Transaction => transaction::draw(scene),
        Picture::Queue => queue::draw(scene),
        Picture::Kubernetes => kubernetes::draw(scene),
        Picture::Storage => storage::draw(scene),
    };
    let id = format!("picture-{}", text::id(picture));
    Some(html! {
        <figure key={id.clone()} class={classes!("picture", id.clone())} data-testid={id.clone()}>
            <figcaption>{ caption }</figcaption>
            <div class="drawing">{ content }</div>
        </figure>
    })
}

/// An element with a class and a text. Pictures consist mostly of these, and one function is much
/// less code than a template for each.
fn span(class: &'static str, text: impl Into<String>) -> Html {
    html! { <span {class}>{ text.into() }{ " " }</span> }
}

/// Renders a command or a comparison as code. Only long ones may wrap.
fn code(line: &str) -> Html {
    span(if line.len() > 26 { "code-line is-long" } else { "code-line" }, line)
}

/// An element with classes and children.
fn group(class: impl Into<Classes>, children: impl IntoIterator<Item = Html>) -> Html {
    fn element(class: Classes, children: Html) -> Html {
        html! { <div {class}>{ children }</div> }
    }
    element(class.into(), children.into_iter().collect())
}

/// A bar that is filled to the fraction `part`, from 0 to 1.
fn bar(class: &'static str, part: f64) -> Html {
    let style = format!("width:{:.1}%", part.clamp(0.0, 1.0) * 100.0);
    html! { <span {class} {style} /> }
}

/// An arrow between two parts of a picture, with a label.
fn arrow(label: impl Into<String>, is_broken: bool) -> Html {
    group(classes!("arrow", is_broken.then_some("is-broken")), [span("arrow-label", label)])
}
