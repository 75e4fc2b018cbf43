//! The objects under `/registry/`, by namespace: the deployments and ReplicaSets that define the
//! desired state, the actual pods, and the controllers between them.

use coracle_lab::parse_replicas;
use coracle_lab::protocol::queries::Key;
use coracle_lab::protocol::{ClientView, Program};
use yew::prelude::*;

use super::scene::Scene;
use super::{RenderedPicture, actor, arrow, group, span};
use crate::strings::pictures::{self as text, kubernetes as strings};

/// The maximum numbers shown of namespaces, of deployments or ReplicaSets, and of pods.
const NAMESPACES_MAX: usize = 3;
const OBJECTS_MAX: usize = 2;
const PODS_MAX: usize = 8;

struct KubeObject<'a> {
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
    key: &'a Key,
}

fn parse_object(key: &Key) -> Option<KubeObject<'_>> {
    let mut parts = str::from_utf8(&key.key).ok()?.strip_prefix("/registry/")?.splitn(3, '/');
    Some(KubeObject { kind: parts.next()?, namespace: parts.next()?, name: parts.next()?, key })
}

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let objects: Vec<KubeObject> = scene.store.current_keys().filter_map(parse_object).collect();
    let mut names: Vec<&str> = Vec::new();
    for object in &objects {
        if names.len() < NAMESPACES_MAX && !names.contains(&object.namespace) {
            names.push(object.namespace);
        }
    }
    let Some(first) = names.first() else {
        return (strings::NONE.to_owned(), namespace(scene, &objects, "", true));
    };
    let pods = objects_of_kind(&objects, first, "pods").count();
    let caption = strings::caption(first, desired_pods(&objects, first), pods);
    (caption, names.iter().map(|name| namespace(scene, &objects, name, name == first)).collect())
}

fn objects_of_kind<'a>(
    objects: &'a [KubeObject],
    namespace: &'a str,
    kind: &'a str,
) -> impl Iterator<Item = &'a KubeObject<'a>> {
    objects.iter().filter(move |it| it.namespace == namespace && it.kind == kind)
}

/// The desired number of pods in a namespace. `None` if a deployment has no valid replica count.
fn desired_pods(objects: &[KubeObject], namespace: &str) -> Option<usize> {
    let mut counts =
        objects_of_kind(objects, namespace, "deployments").map(|it| parse_replicas(&it.key.value));
    counts.try_fold(0, |sum: usize, count| Some(sum.saturating_add(count?)))
}

fn namespace(scene: &Scene, objects: &[KubeObject], name: &str, has_controllers: bool) -> Html {
    let cards = |kind, title| -> Vec<Html> {
        objects_of_kind(objects, name, kind).take(OBJECTS_MAX).map(|it| card(title, it)).collect()
    };
    let controllers = |is_wanted: fn(&Program) -> bool| -> Vec<Html> {
        let is_shown = |client: &&ClientView| has_controllers && is_wanted(&client.does);
        scene.clients.iter().filter(is_shown).map(actor::client).collect()
    };
    let mirrors = controllers(|does| matches!(does, Program::Mirrors { .. }));
    let copiers = controllers(|does| matches!(does, Program::Copies { .. }));
    let (mut deployments, sets) =
        (cards("deployments", "Deployment"), cards("replicasets", "ReplicaSet"));
    deployments.extend(deployments.is_empty().then(|| span("placeholder", strings::NO_DEPLOYMENT)));
    let link = |controllers: Vec<Html>| match controllers.is_empty() {
        true => arrow(strings::NO_CONTROLLER, true),
        false => group("arrow", controllers),
    };
    let column =
        |title, cards: Vec<Html>| group("stack", [span("note", title)].into_iter().chain(cards));
    let mut parts = vec![column(strings::DESIRED, deployments)];
    if !sets.is_empty() || !mirrors.is_empty() {
        parts.extend([link(mirrors), column(strings::DESIRED, sets)]);
    }
    let prefix = (!name.is_empty()).then(|| span("code-line", strings::pod_prefix(name)));
    let existing = prefix.into_iter().chain([pods(objects, name)]).collect();
    parts.extend([link(copiers), column(strings::ACTUAL, existing)]);
    group("namespace", [span("card-title", strings::namespace(name)), group("flow", parts)])
}

fn card(kind: &str, object: &KubeObject) -> Html {
    let count = parse_replicas(&object.key.value);
    let parts = [
        span("card-title", format!("{kind} {}", text::abbreviate(object.name.as_bytes()))),
        span(if count.is_some() { "large" } else { "problem" }, strings::replica_count(count)),
        span("code-line", text::abbreviate(&object.key.value)),
        span("note", format!("resourceVersion {}", object.key.mod_revision)),
    ];
    group("card object", parts)
}

fn pods(objects: &[KubeObject], namespace: &str) -> Html {
    let existing: Vec<_> = objects_of_kind(objects, namespace, "pods").collect();
    let count = desired_pods(objects, namespace).unwrap_or(0).max(existing.len());
    let pod = |number: usize| match existing.get(number) {
        Some(pod) => {
            let name = span("key", text::abbreviate(pod.name.as_bytes()));
            group("pod", [name, span("note", text::abbreviate(&pod.key.value))])
        }
        None => {
            group("pod is-missing", [span("key", strings::POD), span("note", strings::MISSING)])
        }
    };
    let mut pods: Vec<Html> = (0..count.min(PODS_MAX)).map(pod).collect();
    pods.extend((count > PODS_MAX).then(|| span("note", text::overflow_label(count - PODS_MAX))));
    pods.extend(pods.is_empty().then(|| span("placeholder", strings::NO_PODS)));
    group("pods", pods)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_parsed_from_a_bare_number_or_a_field() {
        assert_eq!(parse_replicas(b"4"), Some(4));
        assert_eq!(parse_replicas(b"image=v1 replicas=5"), Some(5));
        assert_eq!(parse_replicas(b"oops"), None);
    }
}
