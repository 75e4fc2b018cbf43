//! Gives each new store with a name a random cluster token, from which its cluster ID follows.
//!
//! Such a store can be deleted and made again. With the same ID, a watch would continue in the
//! history of the new store.
//!
//! Three members must agree on the token before they start. An empty member takes the token of
//! another one. Only the first member chooses a token, and only after both others have answered
//! that they have none.

use std::time::Duration;

use coracle_core::platform::Disk;
use coracle_core::platform::step::StepRuntime;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft_rt::AsyncRuntime;

use crate::member::{Context, config};
use crate::peers::Content;
use crate::platform::random;

const NOTE: &str = "cluster-token";
/// The answer of a member without a token. An earlier release answers with no bytes.
const NONE: &[u8] = b"?";
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two rounds of questions doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The token of all stores that earlier releases have made.
fn fixed(context: &Context) -> String {
    config(&context.settings).initial_cluster_token
}

fn known(context: &Context) -> Option<String> {
    if let Some(note) = context.disk.rows().read_note(NOTE) {
        return Some(String::from_utf8_lossy(&note).into_owned());
    }
    let is_blank = context.disk.list().is_ok_and(|files| files.is_empty());
    (!is_blank || !context.settings.is_named).then(|| fixed(context))
}

/// The answer to [`Content::ClusterToken`].
pub(crate) fn answer(context: &Context) -> Vec<u8> {
    known(context).map_or_else(|| NONE.to_vec(), String::into_bytes)
}

/// The token with which the member starts. A new one is stored before any other member hears of it.
pub(crate) async fn agree(context: &Context) -> String {
    let mut pause = PAUSE_MIN;
    loop {
        if let Some(token) = known(context) {
            return token;
        }
        match ask_or_choose(context).await {
            Some(token) => context.disk.rows().write_note(NOTE, token.as_bytes()),
            None => StepRuntime::sleep(pause).await,
        }
        pause = PAUSE_MAX.min(2 * pause);
    }
}

async fn ask_or_choose(context: &Context) -> Option<String> {
    let ask = |to| context.peers.send(to, Content::ClusterToken(()), ANSWER_LIMIT);
    let mut answers: FuturesUnordered<_> = context.others().map(ask).collect();
    let mut may_choose = context.settings.number == 1;
    while let Some(answer) = answers.next().await {
        match answer.as_deref() {
            Ok(NONE) => {}
            Ok([]) => return Some(fixed(context)),
            Ok(token) => return Some(String::from_utf8_lossy(token).into_owned()),
            Err(_) => may_choose = false,
        }
    }
    may_choose.then(|| format!("created-{:x}", random()))
}
