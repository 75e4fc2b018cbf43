//! The exports of `www/exercises/page.js`, which is loaded when it is first needed.

use wasm_bindgen::prelude::*;
use web_sys::Element;

use crate::strings::exercise as strings;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_name = callScript)]
    async fn call_script(name: &str) -> Result<JsValue, JsValue>;

    pub(crate) type Tools;
    #[wasm_bindgen(method)]
    pub(super) fn search(
        this: &Tools,
        exercise: &str,
        code: &str,
        on_progress: &Closure<dyn Fn(u32)>,
    ) -> Search;
    #[wasm_bindgen(method)]
    pub(super) fn edit(
        this: &Tools,
        parent: &Element,
        code: &str,
        on_change: &Closure<dyn Fn(String)>,
        on_run: &Closure<dyn Fn()>,
    ) -> Editor;
    #[wasm_bindgen(method)]
    pub(super) fn draw(
        this: &Tools,
        parent: &Element,
        diagram: &str,
        on_select: &Closure<dyn Fn(Option<u32>)>,
    ) -> Diagram;

    pub(super) type Search;
    /// The verdict in JSON, or `undefined` if the worker has stopped responding.
    #[wasm_bindgen(method, catch)]
    pub(super) async fn verdict(this: &Search) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method)]
    pub(super) fn cancel(this: &Search);

    pub(super) type Editor;
    #[wasm_bindgen(method)]
    pub(super) fn replace(this: &Editor, code: &str);
    #[wasm_bindgen(method)]
    pub(super) fn mark(this: &Editor, line: Option<u32>);
    #[wasm_bindgen(method)]
    pub(super) fn remove(this: &Editor);

    pub(super) type Diagram;
    #[wasm_bindgen(method)]
    pub(super) fn step(this: &Diagram, by: i32);
    /// Draws a connector from the selected event to the line highlighted in the editor.
    #[wasm_bindgen(method)]
    pub(super) fn tie(this: &Diagram);
    #[wasm_bindgen(method)]
    pub(super) fn remove(this: &Diagram);
}

/// Loads the exercises' JavaScript module. The error is a message for the visitor.
pub(super) async fn load() -> Result<Tools, String> {
    let tools = call_script("exercises").await;
    tools.map(JsCast::unchecked_into).map_err(|_| strings::LOAD_FAILED.to_owned())
}
