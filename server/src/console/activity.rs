//! The console's routes for the activity history and for clients, which gather responses from all
//! members.

use std::time::Duration;

use bytes::Bytes;
use coracle_api::console::{
    Clients, GetClients, GetTimeline, MemberResponse, MemberResponses, RecentActivity, Timeline,
    TimelineEvent,
};
use coracle_core::api::etcdserverpb::{self as pb, MemberListRequest};
use coracle_core::auth::Caller;
use coracle_core::error::Error;
use coracle_core::key_range::KeyRange;
use coracle_core::node::Node;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

use super::callers::MAX_LISTED_CALLERS;
use super::site::{RouteError, json};
use super::{Console, MemberReporter};
use crate::activity::{HostQuery, MAX_DISPLAYED_KEY_BYTES, PeerProgress, RecordedResponse};
use crate::callers::{ClientConnection, short_name};

/// Timeout for a query to another member.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a query that is forwarded to the other members.
const MAX_QUERY_BYTES: usize = 8_192;

impl MemberReporter {
    /// Executes an encoded query on this member, without redaction. `client_connection` is the
    /// requester's connection, if it has one here.
    pub(super) fn handle_query(
        &self,
        member: &Node,
        host_query: &[u8],
        client_connection: Option<&ClientConnection>,
    ) -> Bytes {
        match (serde_json::from_slice(host_query), &self.slow_log.recorder) {
            (Ok(HostQuery::Progress), _) => json(&PeerProgress {
                committed: member.progress().committed,
                traffic: self.callers.traffic(),
            }),
            (Ok(HostQuery::Timeline(query)), Some(it)) => {
                json(&RecordedResponse { recorded: Some(it.timeline(&query)) })
            }
            (Ok(HostQuery::Clients(query)), Some(it)) => {
                json(&RecordedResponse { recorded: Some(it.clients(member, &query)) })
            }
            (Ok(HostQuery::Callers(query)), _) => json(&RecordedResponse {
                recorded: Some(self.callers.list(&query.who, MAX_LISTED_CALLERS)),
            }),
            (Ok(HostQuery::Disconnect(query)), _) => json(&RecordedResponse {
                recorded: Some(self.callers.disconnect(&query.who, client_connection)),
            }),
            (Ok(HostQuery::LeaseHolders(ids)), Some(it)) => {
                json(&RecordedResponse { recorded: Some(it.lease_holders(&ids)) })
            }
            _ => json(&RecordedResponse::<()> { recorded: None }),
        }
    }
}

impl Console {
    pub(super) async fn timeline(
        &self,
        by: &Caller,
        query: GetTimeline,
    ) -> Result<MemberResponses<Timeline>, RouteError> {
        let mut all: MemberResponses<Timeline> =
            self.query_all_members(by, &HostQuery::Timeline(query)).await?;
        if self.member.inspector().permissions(by).await?.is_some() {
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
        mut query: GetClients,
    ) -> Result<MemberResponses<Clients>, RouteError> {
        self.member.authenticator().require_user(by).await?;
        let Some(rights) = self.member.inspector().permissions(by).await? else {
            return self.query_all_members(by, &HostQuery::Clients(query)).await;
        };
        query.who.user = caller_user_name(&self.member, by)?;
        let has_prefix = !query.prefix.is_empty();
        let mut all: MemberResponses<Clients> =
            self.query_all_members(by, &HostQuery::Clients(query)).await?;
        for Clients { leases, has_more_leases, .. } in
            all.members.iter_mut().flat_map(|it| &mut it.answer)
        {
            // Other users can attach their keys to this user's lease. Hide those keys, also from
            // the prefix filter.
            leases.retain_mut(|lease| {
                lease.key.take_if(|key| {
                    key.len() >= MAX_DISPLAYED_KEY_BYTES || !rights.may_read(&KeyRange::Key(key))
                });
                lease.key.is_some() || !has_prefix
            });
            *has_more_leases &= !has_prefix;
        }
        Ok(MemberResponses { is_restricted: true, ..all })
    }

    async fn query_all_members<T: DeserializeOwned>(
        &self,
        by: &Caller,
        host_query: &HostQuery,
    ) -> Result<MemberResponses<T>, RouteError> {
        Ok(self.reporter.query_all_members(&self.member, by, host_query, None).await?)
    }
}

impl MemberReporter {
    /// Sends `host_query` to all members and collects their responses.
    pub(super) async fn query_all_members<T: DeserializeOwned>(
        &self,
        member: &Node,
        by: &Caller,
        host_query: &HostQuery,
        client_connection: Option<&ClientConnection>,
    ) -> Result<MemberResponses<T>, Error> {
        let listed = member.member_list(by, MemberListRequest { linearizable: false }).await?;
        let host_query = &json(host_query);
        if host_query.len() > MAX_QUERY_BYTES {
            return Err(Error::RequestTooLarge);
        }
        let query_member = |pb::Member { id, name, .. }| async move {
            let response = match id == member.member_id() {
                true => Ok(Some(self.handle_query(member, host_query, client_connection))),
                false => member.inspector().query_host(id, host_query.clone(), QUERY_TIMEOUT).await,
            };
            let error = response.as_ref().err().map(ToString::to_string);
            let read =
                |json: Bytes| serde_json::from_slice::<RecordedResponse<T>>(&json).ok()?.recorded;
            MemberResponse {
                id: format!("{id:x}"),
                name,
                answer: response.ok().flatten().and_then(read),
                error,
            }
        };
        let mut members = join_all(listed.members.into_iter().map(query_member)).await;
        members.sort_by_cached_key(|it| (it.name.is_empty(), it.name.clone()));
        Ok(MemberResponses {
            now_ms: member.platform().unix_millis(),
            is_restricted: false,
            members,
        })
    }
}

/// The user name under which the caller's requests are counted. An empty name is an error, since it
/// would match all callers.
pub(super) fn caller_user_name(member: &Node, by: &Caller) -> Result<String, Error> {
    let name = member.authenticator().user_name(by).filter(|name| !name.is_empty());
    Ok(short_name(&name.ok_or(Error::UserEmpty)?))
}

/// Redacts `recent`, keeping only what `/metrics` also shows and the requests of `user`.
pub(super) fn redact_recent(recent: &mut RecentActivity, user: &str) {
    recent.writers.retain(|load| load.who.user == user);
    recent.listers.retain(|load| load.who.user == user);
    recent.slow_watches.retain(|watch| watch.who.user == user);
    redact_events(&mut recent.events);
}

fn redact_events(events: &mut Vec<TimelineEvent>) {
    events.retain(|event| event.deletion.is_none());
    events.iter_mut().for_each(|event| event.text.redact());
}

#[cfg(test)]
mod tests {
    use coracle_api::console::{EventMessage, SelfHealingEvent};

    use super::*;

    /// The previous release and stored activity histories have this form.
    #[test]
    fn an_events_action_and_cause_are_serialized_as_one_string() {
        let sent = r#"{"at_ms":1,"follows_damage":true,"text":"restarts because db-1 is bad"}"#;
        let text = EventMessage { action: "restarts".into(), cause: Some("db-1 is bad".into()) };
        let repair = SelfHealingEvent { at_ms: 1, follows_damage: true, text };
        assert_eq!(serde_json::to_string(&repair).unwrap(), sent);
        assert_eq!(serde_json::from_str::<SelfHealingEvent>(sent).unwrap(), repair);
    }

    #[test]
    fn the_whole_cause_of_a_received_event_is_redacted() {
        let sent = r#"[{"kind":"restart","text":"m1 restarts because db-1 is bad because of x"}]"#;
        let mut events = serde_json::from_str(sent).unwrap();
        redact_events(&mut events);
        assert_eq!(serde_json::to_value(&events[0]).unwrap()["text"], "m1 restarts");
    }
}
