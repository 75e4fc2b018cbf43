//! Renders the first lines of a value or a diff, with a "Show more" button.

use std::cell::RefCell;
use std::rc::Rc;

use yew::prelude::*;

use super::lines::{Change, Line, Pages, Token, TokenKind};
use crate::strings::values as text;
use crate::{browser, widgets};

#[derive(Clone, Copy)]
pub(super) enum ListingKind {
    Value,
    Diff,
}

/// Renders a paginated listing of `lines`. Each call restarts at the first page, so callers memoise
/// the result.
pub(super) fn listing(frame: ListingKind, lines: impl Iterator<Item = Line> + 'static) -> Html {
    html! { <Listing {frame} pages={Rc::new(RefCell::new(Pages::new(Box::new(lines))))} /> }
}

#[derive(Properties)]
struct Props {
    frame: ListingKind,
    pages: Rc<RefCell<Pages>>,
}

impl PartialEq for Props {
    fn eq(&self, other: &Props) -> bool {
        Rc::ptr_eq(&self.pages, &other.pages)
    }
}

#[component]
fn Listing(props: &Props) -> Html {
    let element = use_node_ref();
    let update = use_force_update();
    let show_more = {
        let pages = props.pages.clone();
        let element = element.clone();
        move || {
            pages.borrow_mut().read_page();
            if !pages.borrow_mut().has_more() {
                browser::focus(&element);
            }
            update.force_update();
        }
    };
    let mut pages = props.pages.borrow_mut();
    let rendered =
        pages.loaded.iter().enumerate().map(|(key, lines)| html! { <Page {key} {lines} /> });
    let frame = match props.frame {
        ListingKind::Value => html! {
            <pre class="key-value" data-testid="value" tabindex="0" ref={element}>
                { for rendered }
            </pre>
        },
        ListingKind::Diff => html! {
            <div class="key-value difference" role="group" aria-label={text::DIFF}
                tabindex="0" ref={element}>
                { for rendered }
            </div>
        },
    };
    html! {
        <div class="stack">
            { frame }
            if pages.has_more() {
                <div class="actions">
                    <span class="faint">{ text::TRUNCATED }</span>
                    { widgets::button("show-all", text::SHOW_MORE, show_more) }
                </div>
            }
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct PageProps {
    lines: Rc<Vec<Line>>,
}

/// A separate component, so that adding a page does not re-render the earlier ones.
#[component]
fn Page(props: &PageProps) -> Html {
    props.lines.iter().map(render_line).collect()
}

fn render_line(line: &Line) -> Html {
    let tokens = line.tokens.iter().map(render_token);
    match line.change {
        None => html! { <span>{ for tokens }</span> },
        Some(Change::Inserted) => html! { <ins>{ for tokens }</ins> },
        Some(Change::Deleted) => html! { <del>{ for tokens }</del> },
    }
}

fn render_token(Token { kind, text }: &Token) -> Html {
    match kind {
        TokenKind::Plain => html! { { text } },
        TokenKind::Mark => html! { <mark>{ text }</mark> },
        TokenKind::Name => html! { <span class="t-name">{ text }</span> },
        TokenKind::String => html! { <span class="t-string">{ text }</span> },
        TokenKind::Number => html! { <span class="t-number">{ text }</span> },
        TokenKind::Word => html! { <span class="t-word">{ text }</span> },
        TokenKind::Comment => html! { <span class="t-comment">{ text }</span> },
        TokenKind::Gap => html! { <span class="t-gap">{ text }</span> },
        TokenKind::Secret => html! { <span class="t-secret">{ text }</span> },
    }
}
