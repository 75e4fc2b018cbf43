//! Shared UI chrome: notifications and the theme toggle.

use yew::prelude::*;

use crate::cluster_view::notices::Notice;
use crate::cluster_view::{ViewControl, ViewMsg, use_view, use_view_control};
use crate::dom::Theme;
use crate::icon::{Icon, icon};
use crate::strings::labels::{CLOSE, header as text};

#[component]
pub fn Notices() -> Html {
    let control = use_view_control();
    let notices = use_view((), |state, ()| state.notices.clone());
    let notice = |Notice { number, text, .. }| {
        html! {
            <div class="notice" key={number} data-testid="notice">
                <p>{ text }</p>
                <button class="quiet" onclick={control.on(ViewMsg::DismissNotice(number))}
                    aria-label={CLOSE}>{ icon(Icon::Close) }</button>
            </div>
        }
    };
    html! { <div class="notices" role="status">{ for notices.into_iter().map(notice) }</div> }
}

pub fn theme_button(control: &ViewControl, theme: Theme) -> Html {
    let (next, sign, label) = match theme {
        Theme::Auto => (Theme::Light, Icon::Auto, text::THEME_AUTO),
        Theme::Light => (Theme::Dark, Icon::Sun, text::THEME_LIGHT),
        Theme::Dark => (Theme::Auto, Icon::Moon, text::THEME_DARK),
    };
    let onclick = control.on(ViewMsg::Theme(next));
    html! {
        <button class="quiet" data-testid="theme" {onclick} title={label} aria-label={label}>
            { icon(sign) }
        </button>
    }
}
