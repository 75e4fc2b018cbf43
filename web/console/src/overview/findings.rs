//! The cluster's health summary, and the findings grouped by kind.

use coracle_ctl::Invocation;
use coracle_ctl::findings::observation::Observation;
use coracle_web::cluster_view::{ViewControl, use_view_control};
use coracle_web::dom;
use coracle_web::icon::{Icon, icon};
use yew::platform::spawn_local;
use yew::prelude::*;

use crate::access::use_access;
use crate::location::{HistoryTab, Location, Tab, View};
use crate::strings::health::Health;
use crate::strings::history::SHOW_DELETED;
use crate::strings::warnings::{AdviceLayout, DetailsView, Severity, Warning, warnings};
use crate::strings::{overview as text, permissions};
use crate::widgets;

/// Returns all findings. Their suggested commands use `coracle`, because `etcdctl` and the like may
/// not be installed.
pub(crate) fn all_findings(observation: &Observation) -> Vec<Warning> {
    let mut all = warnings(observation);
    for line in all.iter_mut().flat_map(|finding| &mut finding.commands) {
        *line = Invocation::Coracle.rewrite_command(line);
    }
    all
}

/// The findings of one kind.
pub(crate) struct FindingGroup<'a> {
    /// The most severe finding.
    pub(crate) first: &'a Warning,
    pub(crate) others: Vec<&'a Warning>,
}

/// The findings that the overview always shows, and those that are collapsed until clicked.
pub(crate) struct GroupedFindings<'a> {
    /// The most severe group. Its `others` also includes the critical findings of other kinds.
    pub(crate) visible: Option<FindingGroup<'a>>,
    pub(crate) collapsed: Vec<FindingGroup<'a>>,
}

/// Groups the findings by kind. `all` must be sorted by severity, most severe first.
pub(crate) fn group_findings(all: &[Warning]) -> GroupedFindings<'_> {
    let worst = all.first().filter(|first| first.severity != Severity::Note);
    let mut visible = worst.map(|first| FindingGroup { first, others: Vec::new() });
    let mut collapsed = Vec::<FindingGroup>::new();
    for finding in &all[usize::from(visible.is_some())..] {
        let is_same_kind = |group: &FindingGroup| group.first.kind == finding.kind;
        let worst = visible
            .as_mut()
            .filter(|it| is_same_kind(it) || finding.severity == Severity::Critical);
        match worst.or_else(|| collapsed.iter_mut().find(|group| is_same_kind(group))) {
            Some(group) => group.others.push(finding),
            None => collapsed.push(FindingGroup { first: finding, others: Vec::new() }),
        }
    }
    GroupedFindings { visible, collapsed }
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) health: Health,
    pub(super) all: Vec<Warning>,
    /// Whether the server has stopped responding.
    pub(super) is_unreachable: bool,
    pub(super) is_restricted: bool,
}

#[component]
pub(super) fn Findings(Props { health, all, is_unreachable, is_restricted }: &Props) -> Html {
    let control = use_view_control();
    let is_open = use_state(|| false);
    let GroupedFindings { visible, collapsed } = group_findings(all);
    let notes = collapsed.iter().filter(|group| group.first.severity == Severity::Note).count();
    let warnings = collapsed.len() - notes;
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
                if visible.is_none() && !is_unreachable {
                    <span class="all-well" data-testid="no-warnings">{ text::NO_WARNINGS }</span>
                }
                if !collapsed.is_empty() {
                    <button class={classes!("onward", (warnings > 0).then_some("is-bad"))} {onclick}
                        data-testid="more-findings" aria-expanded={is_open.to_string()}>
                        { text::expand_label(warnings, notes) }
                        { icon(if *is_open { Icon::Up } else { Icon::Down }) }
                    </button>
                }
            </div>
            if *is_restricted { { widgets::permission_notice(permissions::FINDINGS_RESTRICTED) } }
            if let Some(group) = &visible { { card(&control, group, true) } }
            if *is_open { <>{ for collapsed.iter().map(|group| card(&control, group, false)) }</> }
        </section>
    }
}

fn test_id(finding: &Warning) -> String {
    let category = if finding.severity == Severity::Note { "note" } else { "warning" };
    format!("{category}-{}", finding.kind)
}

fn severity_class(finding: &Warning) -> &'static str {
    match finding.severity {
        Severity::Critical => "is-critical",
        Severity::Warning => "is-warning",
        Severity::Note => "is-note",
    }
}

/// Renders a group: the first finding with its advice, and the others as expandable titles.
fn card(
    control: &ViewControl,
    FindingGroup { first, others }: &FindingGroup,
    is_worst: bool,
) -> Html {
    let other = |finding: &&Warning| {
        html! {
            <details class={severity_class(finding)} data-testid={test_id(finding)}>
                <summary>{ &finding.title }{ icon(Icon::Down) }</summary>
                { advice(finding) }
                { commands(control, finding) }
                { details_link(finding, "onward") }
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
            { details_link(first, if is_worst { "button primary" } else { "button" }) }
            if !others.is_empty() {
                <div class="finding-others">{ for others.iter().map(other) }</div>
            }
        </div>
    }
}

/// Renders a finding's advice. A quoted error starts a new paragraph.
fn advice(finding: &Warning) -> Html {
    match &finding.layout {
        AdviceLayout::Full => html! { <p>{ highlight_flags(&finding.advice) }</p> },
        AdviceLayout::Brief(remedy) => html! { <p>{ highlight_flags(remedy) }</p> },
        AdviceLayout::Quote { before, label, error, after } => html! {
            <>
                <p>{ highlight_flags(before) }</p>
                <p>{ label }<samp>{ error }</samp>{ " " }{ highlight_flags(after) }</p>
            </>
        },
    }
}

/// Renders text with its command-line flags wrapped in `<code>`.
fn highlight_flags(text: &str) -> Html {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(space) = rest.find(" --") {
        let (before, from_flag) = rest.split_at(space + 1);
        let is_in_flag = |ch: char| ch.is_ascii_alphanumeric() || "-=".contains(ch);
        let end = from_flag.find(|ch| !is_in_flag(ch)).unwrap_or(from_flag.len());
        parts.push(html! { <>{ before }<code>{ &from_flag[..end] }</code></> });
        rest = &from_flag[end..];
    }
    html! { <><>{ for parts }</>{ rest }</> }
}

/// The link to the view that has a finding's details.
fn details_link(finding: &Warning, class: &'static str) -> Html {
    let recent = |view| Location { seconds: finding.period_secs, ..Location::new(view, b"") };
    let tab = match finding.kind {
        "slow-link" | "uneven-link" => Tab::Network,
        "busy-processor" => Tab::Cpu,
        "deletion" => Tab::Store,
        _ => Tab::Overview,
    };
    let (location, label) = match &finding.details {
        None => return Html::default(),
        Some(DetailsView::Charts) => (Location { tab, ..recent(View::Charts) }, text::SEE_CHARTS),
        Some(DetailsView::Clients) => (recent(View::Clients), text::SEE_CLIENTS),
        Some(DetailsView::Undo(prefix, revision)) => {
            let before = Location::before_deletion(prefix, revision + 1..=revision + 1);
            return html! { <DeletionLink {before} {class} /> };
        }
    };
    forward_link(&location, label, class)
}

fn forward_link(location: &Location, label: &str, class: &'static str) -> Html {
    html! { <a {class} href={location.fragment()}>{ label }{ icon(Icon::Forward) }</a> }
}

#[derive(Properties, PartialEq)]
struct DeletionLinkProps {
    before: Location,
    class: &'static str,
}

/// A link to the undo of a deletion, or to the deleted keys if the user cannot restore them.
#[component]
fn DeletionLink(DeletionLinkProps { before, class }: &DeletionLinkProps) -> Html {
    let access = use_access();
    match access.can_undo(before) {
        true => forward_link(&before.with_tab(HistoryTab::Undo), text::SEE_UNDO, class),
        false => forward_link(before, SHOW_DELETED, class),
    }
}

fn commands(control: &ViewControl, finding: &Warning) -> Html {
    let item =
        |(index, line): (_, &String)| command(control, line, finding.irreversible == Some(index));
    html! {
        if !finding.commands.is_empty() {
            <ol class="remedies">{ for finding.commands.iter().enumerate().map(item) }</ol>
        }
    }
}

/// Renders a command with a copy button. The button is needed because a command that contains a
/// revision may change too often for the user to select its text.
fn command(control: &ViewControl, line: &str, is_irreversible: bool) -> Html {
    let control = control.clone();
    let copied = line.to_owned();
    let copy = move || {
        let control = control.clone();
        let copied = copied.clone();
        spawn_local(async move {
            let is_copied = dom::url::copy_to_clipboard(&copied).await;
            control.show_notice(if is_copied { text::COPIED } else { text::NOT_COPIED });
        });
    };
    html! {
        <li>
            if is_irreversible { <strong>{ text::IRREVERSIBLE }</strong> }
            <pre>{ line }</pre>
            { widgets::button("copy", text::COPY, copy) }
        </li>
    }
}
