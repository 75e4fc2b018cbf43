//! Lists and disconnects the callers of all members, for the console and for `coracle ctl`.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use coracle_api::console::{
    CallerId, Callers, Disconnect, DisconnectResult, GetCallers, MemberResponses,
};
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use serde::de::DeserializeOwned;

use super::MemberReporter;
use super::activity::caller_user_name;
use super::site::json;
use crate::activity::HostQuery;
use crate::callers::ClientConnection;
use crate::front::call::Call;
use crate::front::credentials;

/// Number of top callers listed per statistic: in a response, and in a member's report.
pub(super) const MAX_LISTED_CALLERS: usize = 50;
pub(super) const MAX_REPORTED_CALLERS: usize = 3;

impl MemberReporter {
    pub(super) async fn list_callers(
        &self,
        member: &Node,
        by: &Caller,
        mut query: GetCallers,
    ) -> Result<MemberResponses<Callers>, Error> {
        member.authenticator().require_user_for_status(by).await?;
        if member.inspector().permissions(by).await?.is_none() {
            return self.query_all_members(member, by, &HostQuery::Callers(query), None).await;
        }
        let user = caller_user_name(member, by)?;
        query.who.user = user.clone();
        let mut all = self.query_all_members(member, by, &HostQuery::Callers(query), None).await?;
        all.members.iter_mut().flat_map(|it| &mut it.answer).for_each(|it| redact(it, &user));
        Ok(MemberResponses { is_restricted: true, ..all })
    }

    /// Disconnects the matching callers on all members. `client_connection` is the requester's
    /// connection, if it is a client connection.
    pub(super) async fn disconnect(
        &self,
        member: &Node,
        by: &Caller,
        query: Disconnect,
        client_connection: Option<&ClientConnection>,
    ) -> Result<MemberResponses<DisconnectResult>, Error> {
        member.authenticator().require_user_for_status(by).await?;
        if member.inspector().permissions(by).await?.is_some() {
            return Err(Error::PermissionDenied);
        }
        if query.who == CallerId::default() {
            return Err(invalid_argument(
                "specify a user, a certificate or an address to disconnect",
            ));
        }
        let address = query.who.address.as_str();
        if !["", "unix socket"].contains(&address) && address.parse::<IpAddr>().is_err() {
            return Err(invalid_argument("the address must be one IP address, without a port"));
        }
        self.query_all_members(member, by, &HostQuery::Disconnect(query), client_connection).await
    }

    /// Handles [`coracle_api::console::CALLERS_RPC`].
    pub(crate) async fn handle_callers_rpc(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        let list = async |query| Ok(json(&self.list_callers(&member, &by, parse(query)?).await?));
        call.unary(list).await;
    }

    /// Handles [`coracle_api::console::DISCONNECT_RPC`].
    pub(crate) async fn handle_disconnect_rpc(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        let client_connection = call.client_connection.clone();
        call.unary(async |query| {
            Ok(json(
                &self.disconnect(&member, &by, parse(query)?, client_connection.as_deref()).await?,
            ))
        })
        .await;
    }
}

/// Redacts `callers`, keeping only what `/metrics` also shows and the callers of `user`.
pub(super) fn redact(callers: &mut Callers, user: &str) {
    callers.callers.retain(|caller| caller.who.user == user);
    if let Some(limits) = &mut callers.limits {
        limits.error.iter_mut().for_each(|error| *error = "its log has the cause".to_owned());
        limits.unused_rules.clear();
    }
}

pub(super) fn parse<T: DeserializeOwned>(request: Bytes) -> Result<T, Error> {
    serde_json::from_slice(&request).map_err(|error| invalid_argument(&error.to_string()))
}

fn invalid_argument(text: &str) -> Error {
    Error::Other(Code::InvalidArgument, text.to_owned())
}
