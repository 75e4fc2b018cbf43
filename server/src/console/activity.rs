//! The console's routes for the history and the clients, which gather the answers of all members.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{
    Clients, Gathered, GetClients, GetTimeline, Occurrence, Part, Recent, Timeline,
};
use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::key_range::KeyRange;
use coracle_core::node::Node;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use super::callers::LISTED;
use super::site::{Refusal, json};
use super::{Console, Reporter};
use crate::activity::{Progress, Question, Recorded, SHOWN_KEY_BYTES};
use crate::callers::{Link, short_name};

/// How long another member may take for its answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The longest question that is passed on to the other members.
const QUESTION_BYTES: usize = 8_192;

impl Reporter {
    /// The answer for an administrator, who has asked through `link` if that is given.
    pub(super) fn answer_question(
        &self,
        member: &Node,
        question: &[u8],
        link: Option<&Link>,
    ) -> Bytes {
        match (serde_json::from_slice(question), &self.slow.recorder) {
            (Ok(Question::Progress), _) => json(&Progress {
                committed: member.progress().committed,
                traffic: self.callers.traffic(),
            }),
            (Ok(Question::Timeline(asked)), Some(it)) => {
                json(&Recorded { recorded: Some(it.timeline(&asked)) })
            }
            (Ok(Question::Clients(asked)), Some(it)) => {
                json(&Recorded { recorded: Some(it.clients(member, &asked)) })
            }
            (Ok(Question::Callers(asked)), _) => {
                json(&Recorded { recorded: Some(self.callers.list(&asked.who, LISTED)) })
            }
            (Ok(Question::Disconnect(asked)), _) => {
                json(&Recorded { recorded: Some(self.callers.disconnect(&asked.who, link)) })
            }
            (Ok(Question::LeaseHolders(ids)), Some(it)) => {
                json(&Recorded { recorded: Some(it.lease_holders(&ids)) })
            }
            _ => json(&Recorded::<()> { recorded: None }),
        }
    }
}

impl Console {
    pub(super) async fn timeline(
        &self,
        by: &Caller,
        asked: GetTimeline,
    ) -> Result<Gathered<Timeline>, Refusal> {
        let mut all: Gathered<Timeline> = self.gather(by, &Question::Timeline(asked)).await?;
        if self.member.inspector().rights(by).await?.is_some() {
            all.is_restricted = true;
            all.members
                .iter_mut()
                .flat_map(|it| &mut it.answer)
                .for_each(|it| redact_events(&mut it.events));
        }
        Ok(all)
    }

    pub(super) async fn clients(
        &self,
        by: &Caller,
        mut asked: GetClients,
    ) -> Result<Gathered<Clients>, Refusal> {
        self.member.authenticator().require_user(by).await?;
        let Some(rights) = self.member.inspector().rights(by).await? else {
            return self.gather(by, &Question::Clients(asked)).await;
        };
        asked.who.user = own_name(&self.member, by)?;
        let has_prefix = !asked.prefix.is_empty();
        let mut all: Gathered<Clients> = self.gather(by, &Question::Clients(asked)).await?;
        for Clients { leases, has_more_leases, .. } in
            all.members.iter_mut().flat_map(|it| &mut it.answer)
        {
            // Other users can attach their keys to this user's lease. A filter must not reveal them
            // either.
            leases.retain_mut(|lease| {
                lease.key.take_if(|key| {
                    key.len() >= SHOWN_KEY_BYTES || !rights.may_read(&KeyRange::Key(key))
                });
                lease.key.is_some() || !has_prefix
            });
            *has_more_leases &= !has_prefix;
        }
        Ok(Gathered { is_restricted: true, ..all })
    }

    async fn gather<T: DeserializeOwned>(
        &self,
        by: &Caller,
        question: &Question,
    ) -> Result<Gathered<T>, Refusal> {
        Ok(self.reporter.gather(&self.member, by, question, None).await?)
    }
}

impl Reporter {
    /// Asks all members.
    pub(super) async fn gather<T: DeserializeOwned>(
        &self,
        member: &Node,
        by: &Caller,
        question: &Question,
        link: Option<&Link>,
    ) -> Result<Gathered<T>, Error> {
        let listed = member.member_list(by, MemberListRequest { linearizable: false }).await?;
        let question = &json(question);
        if question.len() > QUESTION_BYTES {
            return Err(Error::RequestTooLarge);
        }
        let ask = |pb::Member { id, name, .. }| async move {
            let answer = match id == member.member_id() {
                true => Ok(Some(self.answer_question(member, question, link))),
                false => member.inspector().ask_host(id, question.clone(), ANSWER_LIMIT).await,
            };
            let error = answer.as_ref().err().map(ToString::to_string);
            let read = |json: Bytes| serde_json::from_slice::<Recorded<T>>(&json).ok()?.recorded;
            Part {
                id: format!("{id:x}"),
                name,
                answer: answer.ok().flatten().and_then(read),
                error,
            }
        };
        let mut members = join_all(listed.members.into_iter().map(ask)).await;
        members.sort_by_cached_key(|it| (it.name.is_empty(), it.name.clone()));
        Ok(Gathered { now_ms: member.platform().unix_millis(), is_restricted: false, members })
    }
}

/// The name under which the caller's requests are counted. An empty one would match all callers.
pub(super) fn own_name(member: &Node, by: &Caller) -> Result<String, Error> {
    let name = member.authenticator().user_of(by).filter(|name| !name.is_empty());
    Ok(short_name(&name.ok_or(Error::UserEmpty)?))
}

/// Leaves what `/metrics` also shows, and the requests of `user`.
pub(super) fn redact_recent(recent: &mut Recent, user: &str) {
    recent.writers.retain(|load| load.who.user == user);
    recent.listers.retain(|load| load.who.user == user);
    recent.slow_watches.retain(|watch| watch.who.user == user);
    redact_events(&mut recent.events);
}

fn redact_events(events: &mut Vec<Occurrence>) {
    events.retain(|event| event.deletion.is_none());
    events.iter_mut().for_each(|event| event.text.redact());
}

#[cfg(test)]
mod tests {
    use coracle_api::console::{SelfHealing, Sentence};

    use super::*;

    /// Older members send this form, and cut what they receive at the first " because ".
    #[test]
    fn a_cause_travels_as_older_members_expect() {
        let sent = r#"{"at_ms":1,"follows_damage":true,"text":"restarts because db-1 is bad"}"#;
        let text = Sentence { action: "restarts".into(), cause: Some("db-1 is bad".into()) };
        let repair = SelfHealing { at_ms: 1, follows_damage: true, text };
        assert_eq!(serde_json::to_string(&repair).unwrap(), sent);
        assert_eq!(serde_json::from_str::<SelfHealing>(sent).unwrap(), repair);
    }

    #[test]
    fn the_whole_cause_of_a_received_event_is_redacted() {
        let sent = r#"[{"kind":"restart","text":"m1 restarts because db-1 is bad because of x"}]"#;
        let mut events = serde_json::from_str(sent).unwrap();
        redact_events(&mut events);
        assert_eq!(serde_json::to_value(&events[0]).unwrap()["text"], "m1 restarts");
    }
}
