//! A slider. Its value takes effect when the visitor releases it.

use yew::prelude::*;

use crate::dom;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) label: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) id: &'static str,
    pub(crate) value: f64,
    pub(crate) max: f64,
    pub(crate) onchange: Callback<f64>,
}

#[component]
pub(crate) fn Slider(props: &Props) -> Html {
    let Props { label, unit, id, value, max, ref onchange } = *props;
    let dragged = use_state(|| None::<f64>);
    let oninput = {
        let dragged = dragged.clone();
        Callback::from(move |event: InputEvent| dragged.set(dom::input_number(&event)))
    };
    let onchange = {
        let (dragged, onchange) = (dragged.clone(), onchange.clone());
        Callback::from(move |event: Event| {
            if let Some(value) = dom::input_number(&event) {
                onchange.emit(value);
            }
            dragged.set(None);
        })
    };
    let space = if unit == "%" { "" } else { " " };
    let shown = (*dragged).unwrap_or(value);
    html! {
        <label class="slider" style={format!("--filled:{:.0}%", shown / max * 100.0)}>
            <span>{ label }</span>
            <input type="range" min="0" max={max.to_string()} step={(max / 100.0).to_string()}
                value={shown.to_string()} data-testid={id} {oninput} {onchange} />
            <output>{ format!("{}{space}{unit}", (shown * 10.0).round() / 10.0) }</output>
        </label>
    }
}
