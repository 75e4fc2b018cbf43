//! Finds damage in a member's files, and repairs it from the other members.
//!
//! | damaged | repair | needs |
//! |---|---|---|
//! | large values | fetches each, and writes it in its place | any member with that value |
//! | the database | fetches a whole state, and keeps the log | one member that is not behind |
//! | the log | fetches a whole state, and begins a new log | a majority without this member |
//!
//! A running node first tries a repair without a stop (`online.rs`). If that fails, it stops with
//! [`StopReason::Damaged`], and its host starts it again. A start checks all files. If it fails,
//! the host runs a [`Repair`] and starts once more. So Raft never runs on damaged files, and to the
//! others a member that is being repaired is one that is down: it neither votes nor acknowledges.

mod member_file;
mod online;
mod repair;
mod scrub;
mod source;
mod values;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select;
use futures_util::stream::{BoxStream, FuturesUnordered, StreamExt};

pub use self::member_file::MEMBER_FILE;
pub(super) use self::member_file::MemberFile;
pub use self::repair::Repair;
use self::source::Transfers;
use super::stop::StopSignal;
use super::{NodeConfig, StopReason};
use crate::api::coraclepb::PeerRequest;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::peer_response::Response;
use crate::cluster::Members;
use crate::error::{Code, Error, Fatal};
use crate::journal::{self, Action};
use crate::notify::Notify;
use crate::platform::{PeerTarget, Platform};
use crate::raft::ask::ask_until_answered;
use crate::raft::types::AsyncRuntime;
use crate::sync::Mutex;

/// The time limit for an answer with data.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Decides what a running node does about a failure of its storage.
pub(super) struct Healing {
    is_on: bool,
    platform: Arc<dyn Platform>,
    members: Arc<Members>,
    stop: Arc<StopSignal>,
    /// The worst damage that reads have met, until a repair takes it.
    found: Mutex<Option<Fatal>>,
    wake: Notify,
    is_repairing: AtomicBool,
    transfers: Transfers,
}

impl Healing {
    pub(super) fn new(
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        members: &Arc<Members>,
        stop: &Arc<StopSignal>,
    ) -> Arc<Healing> {
        Arc::new(Healing {
            is_on: config.self_healing,
            platform: platform.clone(),
            members: members.clone(),
            stop: stop.clone(),
            found: Mutex::default(),
            wake: Notify::default(),
            is_repairing: AtomicBool::new(false),
            transfers: Transfers::default(),
        })
    }

    /// Stops the node at once.
    pub(super) fn fail(&self, fatal: Fatal) {
        if let Some(StopReason::Damaged(_)) = self.stop.reason() {
            return;
        }
        // After a flush has met damage, the backend only reports that it has failed before.
        let follows_damage = self.is_repairing() && matches!(fatal, Fatal::Backend(_));
        let may_heal = self.is_on && self.members.list().len() > 1;
        if may_heal
            && (fatal.damage().is_some() || follows_damage)
            && journal::allow_repair(&*self.platform)
        {
            journal::record(
                &*self.platform,
                Action::Restart,
                format!("restarts because {}", without_advice(&fatal.to_string())),
            );
            return self.stop.stop(StopReason::Damaged(fatal.to_string()));
        }
        crate::log!(error, %fatal, "the member stops");
        self.stop.stop(StopReason::Fatal(fatal.to_string()));
    }

    /// Takes the failure of a read, which has left the state in memory intact. Returns the error
    /// for the client.
    pub(super) fn report(&self, fatal: Fatal) -> Error {
        if !self.is_on || fatal.damage().is_none() {
            self.fail(fatal);
            return Error::Stopped;
        }
        let mut found = self.found.lock();
        if found.as_ref().and_then(Fatal::damage) < fatal.damage() {
            *found = Some(fatal);
        }
        self.is_repairing.store(true, Ordering::Relaxed);
        self.wake.notify();
        let text = "etcdserver: this member is repairing damaged data; try again or ask another";
        Error::Other(Code::Unavailable, text.to_owned())
    }

    fn is_repairing(&self) -> bool {
        self.is_repairing.load(Ordering::Relaxed)
    }
}

/// The first sentence of an error. The others tell an operator what to do.
fn without_advice(error: &str) -> String {
    error.split(". ").next().unwrap_or(error).to_owned()
}

/// The members from which this one can fetch data.
struct Peers {
    platform: Arc<dyn Platform>,
    targets: Vec<PeerTarget>,
    /// The time limit for a short answer.
    patience: Duration,
}

impl Peers {
    /// Those that answer, the nearest first.
    fn reachable(&self) -> BoxStream<'static, PeerTarget> {
        let ping = |target: PeerTarget| {
            let request =
                PeerRequest { request: Some(Request::Ping(Default::default())), asker: None };
            let answer = self.platform.transport().call(target.clone(), request, self.patience);
            async move { answer.await.ok().map(|_| target) }.boxed()
        };
        let pings: FuturesUnordered<_> = self.targets.iter().cloned().map(ping).collect();
        pings.filter_map(std::future::ready).boxed()
    }

    /// Repeats `request` until `target` answers, or no longer answers pings. The error is for the
    /// operator.
    async fn ask<R: AsyncRuntime>(
        &self,
        target: &PeerTarget,
        request: Request,
    ) -> Result<Response, String> {
        let transport = self.platform.transport();
        let call = |request, limit| {
            transport.call(
                target.clone(),
                PeerRequest { request: Some(request), asker: None },
                limit,
            )
        };
        let answer = ask_until_answered::<R, _>(self.patience, ANSWER_TIME, || {
            call(request.clone(), ANSWER_TIME)
        });
        let silence = async {
            loop {
                R::sleep(self.patience).await;
                let ping = || call(Request::Ping(Default::default()), self.patience * 4);
                ask_until_answered::<R, _>(self.patience / 2, self.patience, ping).await?;
            }
        };
        let answer = select(answer.boxed(), silence.boxed()).await.factor_first().0;
        match answer.map_err(|error| error.to_string())?.response {
            Some(Response::Error(status)) if status.code != Code::InvalidArgument as u32 => {
                Err(status.message)
            }
            Some(Response::Error(_)) | None => Err("it runs an older release".to_owned()),
            Some(response) => Ok(response),
        }
    }
}
