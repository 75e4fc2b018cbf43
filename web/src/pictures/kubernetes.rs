//! The objects below `/registry/`, by namespace: the deployments and ReplicaSets that say what is
//! wanted, the pods that exist, and the controllers between them.

use coracle_lab::looks::Key;
use coracle_lab::protocol::{ClientView, Program};
use coracle_lab::replicas;
use yew::prelude::*;

use super::scene::Scene;
use super::{Drawn, actor, arrow, group, span};
use crate::words::pictures::{self as text, kubernetes as words};

/// The maximum number of namespaces, of wanted objects of one kind, and of pods that are shown.
const NAMESPACES: usize = 3;
const OBJECTS: usize = 2;
const PODS: usize = 8;

struct Object<'a> {
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
    key: &'a Key,
}

fn object(key: &Key) -> Option<Object<'_>> {
    let mut parts = str::from_utf8(&key.key).ok()?.strip_prefix("/registry/")?.splitn(3, '/');
    Some(Object { kind: parts.next()?, namespace: parts.next()?, name: parts.next()?, key })
}

pub(super) fn draw(scene: &Scene) -> Drawn {
    let objects: Vec<Object> = scene.store.present().filter_map(object).collect();
    let mut names: Vec<&str> = Vec::new();
    for object in &objects {
        if names.len() < NAMESPACES && !names.contains(&object.namespace) {
            names.push(object.namespace);
        }
    }
    let Some(first) = names.first() else {
        return (words::NONE.to_owned(), namespace(scene, &objects, "", true));
    };
    let pods = of_kind(&objects, first, "pods").count();
    let caption = words::caption(first, wanted(&objects, first), pods);
    (caption, names.iter().map(|name| namespace(scene, &objects, name, name == first)).collect())
}

fn of_kind<'a>(
    objects: &'a [Object],
    namespace: &'a str,
    kind: &'a str,
) -> impl Iterator<Item = &'a Object<'a>> {
    objects.iter().filter(move |it| it.namespace == namespace && it.kind == kind)
}

/// The number of pods that the deployments of a namespace want, unless one names no number.
fn wanted(objects: &[Object], namespace: &str) -> Option<usize> {
    let mut counts = of_kind(objects, namespace, "deployments").map(|it| replicas(&it.key.value));
    counts.try_fold(0, |sum: usize, count| Some(sum.saturating_add(count?)))
}

fn namespace(scene: &Scene, objects: &[Object], name: &str, has_controllers: bool) -> Html {
    let cards = |kind, title| -> Vec<Html> {
        of_kind(objects, name, kind).take(OBJECTS).map(|it| card(title, it)).collect()
    };
    let controllers = |is_wanted: fn(&Program) -> bool| -> Vec<Html> {
        let is_shown = |client: &&ClientView| has_controllers && is_wanted(&client.does);
        scene.clients.iter().filter(is_shown).map(actor::client).collect()
    };
    let mirrors = controllers(|does| matches!(does, Program::Mirrors { .. }));
    let copiers = controllers(|does| matches!(does, Program::Copies { .. }));
    let (mut deployments, sets) =
        (cards("deployments", "Deployment"), cards("replicasets", "ReplicaSet"));
    deployments.extend(deployments.is_empty().then(|| span("placeholder", words::NO_DEPLOYMENT)));
    let link = |controllers: Vec<Html>| match controllers.is_empty() {
        true => arrow(words::NO_CONTROLLER, true),
        false => group("arrow", controllers),
    };
    let column =
        |title, cards: Vec<Html>| group("stack", [span("note", title)].into_iter().chain(cards));
    let mut parts = vec![column(words::WANTED, deployments)];
    if !sets.is_empty() || !mirrors.is_empty() {
        parts.extend([link(mirrors), column(words::WANTED, sets)]);
    }
    let prefix = (!name.is_empty()).then(|| span("code-line", words::pod_prefix(name)));
    let existing = prefix.into_iter().chain([pods(objects, name)]).collect();
    parts.extend([link(copiers), column(words::EXISTING, existing)]);
    group("namespace", [span("card-title", words::namespace(name)), group("flow", parts)])
}

fn card(kind: &str, object: &Object) -> Html {
    let count = replicas(&object.key.value);
    let parts = [
        span("card-title", format!("{kind} {}", text::short(object.name.as_bytes()))),
        span(if count.is_some() { "large" } else { "problem" }, words::wants(count)),
        span("code-line", text::short(&object.key.value)),
        span("note", format!("resourceVersion {}", object.key.mod_revision)),
    ];
    group("card object", parts)
}

fn pods(objects: &[Object], namespace: &str) -> Html {
    let existing: Vec<_> = of_kind(objects, namespace, "pods").collect();
    let count = wanted(objects, namespace).unwrap_or(0).max(existing.len());
    let pod = |number: usize| match existing.get(number) {
        Some(pod) => {
            let name = span("key", text::short(pod.name.as_bytes()));
            group("pod", [name, span("note", text::short(&pod.key.value))])
        }
        None => group("pod is-missing", [span("key", words::POD), span("note", words::MISSING)]),
    };
    let mut pods: Vec<Html> = (0..count.min(PODS)).map(pod).collect();
    pods.extend((count > PODS).then(|| span("note", text::and_more(count - PODS))));
    pods.extend(pods.is_empty().then(|| span("placeholder", words::NO_PODS)));
    group("pods", pods)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_a_number_or_a_field() {
        assert_eq!(replicas(b"4"), Some(4));
        assert_eq!(replicas(b"image=v1 replicas=5"), Some(5));
        assert_eq!(replicas(b"oops"), None);
    }
}
