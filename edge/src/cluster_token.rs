//! Gives each new named store a random cluster token, from which its cluster ID is derived.
//!
//! A named store can be deleted and recreated. If it kept its cluster ID, a watch would resume in
//! the history of the new store.
//!
//! Three members must agree on the token before they start. An empty member adopts the token of
//! another member. Only the first member chooses a token, and only after both others have replied
//! that they have none.

use std::time::Duration;

use coracle_core::platform::step::StepRuntime;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft_rt::AsyncRuntime;

use crate::context::Context;
use crate::peers::Content;
use crate::platform::random;
use crate::settings::node_config;

const METADATA_KEY: &str = "cluster-token";
/// The response of a member without a token.
const NO_TOKEN: &[u8] = b"?";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Bounds of the exponential backoff between two rounds of token requests.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The token of unnamed stores, and of all stores created before 0.4.0.
fn fixed_token(context: &Context) -> String {
    node_config(&context.settings).initial_cluster_token
}

fn local_token(context: &Context) -> Option<String> {
    if let Some(stored) = context.disk.rows().read_metadata(METADATA_KEY) {
        return Some(String::from_utf8_lossy(&stored).into_owned());
    }
    (!context.disk.is_blank() || !context.settings.is_named).then(|| fixed_token(context))
}

/// The response to [`Content::ClusterToken`].
pub(crate) fn response(context: &Context) -> Vec<u8> {
    local_token(context).map_or_else(|| NO_TOKEN.to_vec(), String::into_bytes)
}

/// Returns the token with which the member starts. A new token is stored before any other member
/// learns of it.
pub(crate) async fn agree_on_token(context: &Context) -> String {
    let mut backoff = BACKOFF_MIN;
    loop {
        if let Some(token) = local_token(context) {
            return token;
        }
        match fetch_or_choose(context).await {
            Some(token) => context.disk.rows().write_metadata(METADATA_KEY, token.as_bytes()),
            None => StepRuntime::sleep(backoff).await,
        }
        backoff = BACKOFF_MAX.min(2 * backoff);
    }
}

async fn fetch_or_choose(context: &Context) -> Option<String> {
    let request = |to| context.peers.send(to, Content::ClusterToken(()), RESPONSE_TIMEOUT);
    let mut responses: FuturesUnordered<_> = context.peer_numbers().map(request).collect();
    let mut may_choose = context.settings.number == 1;
    while let Some(response) = responses.next().await {
        match response.as_deref() {
            Ok(NO_TOKEN) => {}
            // An empty response means that the member could not decode the request.
            Ok([]) | Err(_) => may_choose = false,
            Ok(token) => return Some(String::from_utf8_lossy(token).into_owned()),
        }
    }
    may_choose.then(|| format!("created-{:x}", random()))
}
