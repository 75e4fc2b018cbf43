//! Sends JSON to the page's own server.

use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{AbortSignal, Headers, RequestInit, Response};

use super::window;

/// Returns the status and the body of the response. Fails if it is not complete after `limit_ms`.
pub(crate) async fn json(
    address: &str,
    headers: &[(&str, String)],
    body: &str,
    limit_ms: u32,
) -> Result<(u16, String), JsValue> {
    let all = Headers::new()?;
    all.set("Content-Type", "application/json")?;
    for (name, value) in headers {
        all.set(name, value)?;
    }
    let options = RequestInit::new();
    options.set_method("POST");
    options.set_headers(&all);
    options.set_body(&body.into());
    options.set_signal(Some(&AbortSignal::timeout_with_u32(limit_ms)));
    let response = JsFuture::from(window().fetch_with_str_and_init(address, &options)).await?;
    let response: Response = response.dyn_into()?;
    let text = JsFuture::from(response.text()?).await?;
    Ok((response.status(), text.as_string().unwrap_or_default()))
}
