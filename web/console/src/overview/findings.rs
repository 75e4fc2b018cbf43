//! The sentence about the cluster's health, and the findings in groups of one kind.

use coracle_ctl::Invocation;
use coracle_ctl::findings::observation::Observation;
use coracle_web::cluster_view::{ViewControl, use_view_control};
use coracle_web::dom;
use coracle_web::icon::{Icon, icon};
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::parts;
use crate::place::{Place, Show, Tab, View};
use crate::words::health::Health;
use crate::words::warnings::{AdviceLayout, DetailsView, Severity, Warning, warnings};
use crate::words::{overview as text, rights};

/// All findings. Their commands name `coracle`, because etcd's names may not be installed.
pub(crate) fn all_findings(seen: &Observation) -> Vec<Warning> {
    let mut all = warnings(seen);
    for line in all.iter_mut().flat_map(|finding| &mut finding.commands) {
        *line = Invocation::Coracle.rewrite_command(line);
    }
    all
}

/// The findings of one kind.
pub(crate) struct Group<'a> {
    /// The most severe one.
    pub(crate) first: &'a Warning,
    pub(crate) others: Vec<&'a Warning>,
}

/// Which findings the first screen shows at once, and which after a click.
pub(crate) struct Sorted<'a> {
    /// The worst group. Its `others` also have the critical findings of other kinds.
    pub(crate) shown: Option<Group<'a>>,
    pub(crate) folded: Vec<Group<'a>>,
}

/// `all` begins with the most severe findings.
pub(crate) fn sorted(all: &[Warning]) -> Sorted<'_> {
    let worst = all.first().filter(|first| first.severity != Severity::Note);
    let mut shown = worst.map(|first| Group { first, others: Vec::new() });
    let mut folded = Vec::<Group>::new();
    for finding in &all[usize::from(shown.is_some())..] {
        let is_alike = |group: &Group| group.first.kind == finding.kind;
        let worst =
            shown.as_mut().filter(|it| is_alike(it) || finding.severity == Severity::Critical);
        match worst.or_else(|| folded.iter_mut().find(|group| is_alike(group))) {
            Some(group) => group.others.push(finding),
            None => folded.push(Group { first: finding, others: Vec::new() }),
        }
    }
    Sorted { shown, folded }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) health: Health,
    pub(super) all: Vec<Warning>,
    /// Whether the server has stopped answering.
    pub(super) is_old: bool,
    pub(super) is_restricted: bool,
}

#[component]
pub(super) fn Findings(Props { health, all, is_old, is_restricted }: &Props) -> Html {
    let control = use_view_control();
    let is_open = use_state(|| false);
    let Sorted { shown, folded } = sorted(all);
    let notes = folded.iter().filter(|group| group.first.severity == Severity::Note).count();
    let warnings = folded.len() - notes;
    let onclick = {
        let is_open = is_open.clone();
        move |_| is_open.set(!*is_open)
    };
    html! {
        <section class="findings" aria-label={text::WARNINGS} data-testid="warnings">
            <div class="health">
                <p data-testid="situation" aria-live="polite">
                    <b>{ &health.verdict }</b>{ " " }{ &health.reason }
                </p>
                if shown.is_none() && !is_old {
                    <span class="all-well" data-testid="no-warnings">{ text::NO_WARNINGS }</span>
                }
                if !folded.is_empty() {
                    <button class={classes!("onward", (warnings > 0).then_some("is-bad"))} {onclick}
                        data-testid="more-findings" aria-expanded={is_open.to_string()}>
                        { text::folded(warnings, notes) }
                        { icon(if *is_open { Icon::Up } else { Icon::Down }) }
                    </button>
                }
            </div>
            if *is_restricted { { parts::withheld(rights::FINDINGS) } }
            if let Some(group) = &shown { { card(&control, group, true) } }
            if *is_open { <>{ for folded.iter().map(|group| card(&control, group, false)) }</> }
        </section>
    }
}

fn test_id(finding: &Warning) -> String {
    let sort = if finding.severity == Severity::Note { "note" } else { "warning" };
    format!("{sort}-{}", finding.kind)
}

fn severity_class(finding: &Warning) -> &'static str {
    match finding.severity {
        Severity::Critical => "is-critical",
        Severity::Warning => "is-warning",
        Severity::Note => "is-note",
    }
}

/// The first finding with its remedy, and the titles of the others, which open to theirs.
fn card(control: &ViewControl, Group { first, others }: &Group, is_worst: bool) -> Html {
    let other = |finding: &&Warning| {
        html! {
            <details class={severity_class(finding)} data-testid={test_id(finding)}>
                <summary>{ &finding.title }{ icon(Icon::Down) }</summary>
                { advice(finding) }
                { commands(control, finding) }
                { details(finding, "onward") }
            </details>
        }
    };
    html! {
        <div key={first.kind} class={classes!("finding", severity_class(first))}
            data-testid={test_id(first)}>
            <div>
                <h2>
                    { &first.title }
                    if first.severity == Severity::Critical { <small>{ text::CRITICAL }</small> }
                </h2>
                { advice(first) }
                { commands(control, first) }
            </div>
            { details(first, if is_worst { "button primary" } else { "button" }) }
            if !others.is_empty() {
                <div class="finding-others">{ for others.iter().map(other) }</div>
            }
        </div>
    }
}

/// An error that it quotes begins a line of its own.
fn advice(finding: &Warning) -> Html {
    match &finding.layout {
        AdviceLayout::Whole => html! { <p>{ with_flags(&finding.advice) }</p> },
        AdviceLayout::Brief(remedy) => html! { <p>{ with_flags(remedy) }</p> },
        AdviceLayout::Quote { before, label, error, after } => html! {
            <>
                <p>{ with_flags(before) }</p>
                <p>{ label }<samp>{ error }</samp>{ " " }{ with_flags(after) }</p>
            </>
        },
    }
}

/// Sets flags as code.
fn with_flags(sentences: &str) -> Html {
    let mut parts = Vec::new();
    let mut rest = sentences;
    while let Some(space) = rest.find(" --") {
        let (before, from_flag) = rest.split_at(space + 1);
        let is_in_flag = |letter: char| letter.is_ascii_alphanumeric() || "-=".contains(letter);
        let end = from_flag.find(|letter| !is_in_flag(letter)).unwrap_or(from_flag.len());
        parts.push(html! { <>{ before }<code>{ &from_flag[..end] }</code></> });
        rest = &from_flag[end..];
    }
    html! { <><>{ for parts }</>{ rest }</> }
}

/// The link to the view with the details.
fn details(finding: &Warning, class: &'static str) -> Html {
    // Notes are about the last hour.
    let seconds = (finding.severity == Severity::Note).then_some(3_600);
    let recent = |view| Place { seconds, ..Place::new(view, b"") };
    let tab = match finding.kind {
        "slow-link" | "uneven-link" => Tab::Network,
        "busy-processor" => Tab::Processor,
        "deletion" => Tab::Store,
        _ => Tab::Overview,
    };
    let (place, label) = match &finding.details {
        None => return Html::default(),
        Some(DetailsView::Charts) => (Place { tab, ..recent(View::Charts) }, text::SEE_CHARTS),
        Some(DetailsView::Clients) => (recent(View::Clients), text::SEE_CLIENTS),
        Some(DetailsView::Undo(prefix, revision)) => {
            (Place::at_revision(prefix, *revision, Show::Undo), text::SEE_UNDO)
        }
    };
    html! { <a {class} href={place.fragment()}>{ label }{ icon(Icon::Forward) }</a> }
}

fn commands(control: &ViewControl, finding: &Warning) -> Html {
    let item = |(at, line): (_, &String)| command(control, line, finding.irreversible == Some(at));
    html! {
        if !finding.commands.is_empty() {
            <ol class="remedies">{ for finding.commands.iter().enumerate().map(item) }</ol>
        }
    }
}

/// A command with a button that copies it. One with a revision can change too often to be selected.
fn command(control: &ViewControl, line: &str, is_irreversible: bool) -> Html {
    let control = control.clone();
    let copied = line.to_owned();
    let copy = move || {
        let control = control.clone();
        let copied = copied.clone();
        spawn_local(async move {
            let is_copied = dom::url::copy_to_clipboard(&copied).await;
            control.notice(if is_copied { text::COPIED } else { text::NOT_COPIED });
        });
    };
    html! {
        <li>
            if is_irreversible { <strong>{ text::IRREVERSIBLE }</strong> }
            <pre>{ line }</pre>
            { parts::button("copy", text::COPY, copy) }
        </li>
    }
}
