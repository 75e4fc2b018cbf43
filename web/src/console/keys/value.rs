//! A value, which `www/panels/value.js` decodes and draws.

use std::rc::Rc;

use coracle_api::console::KeyValue;
use serde_json::json;
use yew::prelude::*;

use crate::console::panel::panel;

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) kv: Rc<KeyValue>,
}

#[component]
pub(super) fn Value(Props { kv }: &Props) -> Html {
    panel("value", &json!(**kv))
}
