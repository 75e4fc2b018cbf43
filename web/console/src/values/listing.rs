//! Draws the first lines of a value or a difference, with a button for further ones.

use std::cell::RefCell;
use std::rc::Rc;

use yew::prelude::*;

use super::lines::{Change, Kind, Line, Pages, Token};
use crate::words::values as text;
use crate::{browser, parts};

#[derive(Clone, Copy)]
pub(super) enum Frame {
    Value,
    Difference,
}

/// Each call begins at the first page again, so callers keep the result in a memo.
pub(super) fn listing(frame: Frame, lines: impl Iterator<Item = Line> + 'static) -> Html {
    html! { <Listing {frame} pages={Rc::new(RefCell::new(Pages::new(Box::new(lines))))} /> }
}

#[derive(Properties)]
struct Props {
    frame: Frame,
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
    let drawn = pages.shown.iter().enumerate().map(|(key, lines)| html! { <Page {key} {lines} /> });
    let frame = match props.frame {
        Frame::Value => html! {
            <pre class="key-value" data-testid="value" tabindex="0" ref={element}>
                { for drawn }
            </pre>
        },
        Frame::Difference => html! {
            <div class="key-value difference" role="group" aria-label={text::DIFFERENCE}
                tabindex="0" ref={element}>
                { for drawn }
            </div>
        },
    };
    html! {
        <div class="stack">
            { frame }
            if pages.has_more() {
                <div class="actions">
                    <span class="faint">{ text::ONLY_BEGINNING }</span>
                    { parts::button("show-all", text::SHOW_MORE, show_more) }
                </div>
            }
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct PageProps {
    lines: Rc<Vec<Line>>,
}

/// A component, so that a further page does not draw the earlier ones again.
#[component]
fn Page(props: &PageProps) -> Html {
    props.lines.iter().map(line).collect()
}

fn line(line: &Line) -> Html {
    let tokens = line.tokens.iter().map(token);
    match line.change {
        None => html! { <span>{ for tokens }</span> },
        Some(Change::Inserted) => html! { <ins>{ for tokens }</ins> },
        Some(Change::Deleted) => html! { <del>{ for tokens }</del> },
    }
}

fn token(Token { kind, text }: &Token) -> Html {
    match kind {
        Kind::Plain => html! { { text } },
        Kind::Mark => html! { <mark>{ text }</mark> },
        Kind::Name => html! { <span class="t-name">{ text }</span> },
        Kind::String => html! { <span class="t-string">{ text }</span> },
        Kind::Number => html! { <span class="t-number">{ text }</span> },
        Kind::Word => html! { <span class="t-word">{ text }</span> },
        Kind::Comment => html! { <span class="t-comment">{ text }</span> },
        Kind::Gap => html! { <span class="t-gap">{ text }</span> },
        Kind::Secret => html! { <span class="t-secret">{ text }</span> },
    }
}
