//! Lists and disconnects the callers of all members, for the console and for `coracle ctl`.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use coracle_api::console::{Callers, Disconnect, Disconnected, Gathered, GetCallers, Who};
use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};
use coracle_core::node::Node;
use serde::de::DeserializeOwned;

use super::Reporter;
use super::activity::own_name;
use super::site::json;
use crate::activity::Question;
use crate::callers::Link;
use crate::front::call::Call;
use crate::front::credentials;

/// The callers that are listed for each figure: in an answer, and in a member's report.
pub(super) const LISTED: usize = 50;
pub(super) const REPORTED: usize = 3;

impl Reporter {
    pub(super) async fn list_callers(
        &self,
        member: &Node,
        by: &Caller,
        mut asked: GetCallers,
    ) -> Result<Gathered<Callers>, Error> {
        member.authenticator().require_user_for_status(by).await?;
        if member.inspector().rights(by).await?.is_none() {
            return self.gather(member, by, &Question::Callers(asked), None).await;
        }
        let user = own_name(member, by)?;
        asked.who.user = user.clone();
        let mut all = self.gather(member, by, &Question::Callers(asked), None).await?;
        all.members.iter_mut().flat_map(|it| &mut it.answer).for_each(|it| redact(it, &user));
        Ok(Gathered { is_restricted: true, ..all })
    }

    /// `link` is the connection of the request, if it is a client's.
    pub(super) async fn disconnect(
        &self,
        member: &Node,
        by: &Caller,
        asked: Disconnect,
        link: Option<&Link>,
    ) -> Result<Gathered<Disconnected>, Error> {
        member.authenticator().require_user_for_status(by).await?;
        if member.inspector().rights(by).await?.is_some() {
            return Err(Error::PermissionDenied);
        }
        if asked.who == Who::default() {
            return Err(invalid("specify a user, a certificate or an address to disconnect"));
        }
        let address = asked.who.address.as_str();
        if !["", "unix socket"].contains(&address) && address.parse::<IpAddr>().is_err() {
            return Err(invalid("the address must be one IP address, without a port"));
        }
        self.gather(member, by, &Question::Disconnect(asked), link).await
    }

    /// Answers [`coracle_api::console::CALLERS_RPC`].
    pub(crate) async fn answer_callers(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        let list = async |asked| Ok(json(&self.list_callers(&member, &by, parse(asked)?).await?));
        call.unary(list).await;
    }

    /// Answers [`coracle_api::console::DISCONNECT_RPC`].
    pub(crate) async fn answer_disconnect(self: Arc<Self>, member: Arc<Node>, call: Call) {
        let by = credentials(&call);
        let link = call.link.clone();
        call.unary(async |asked| {
            Ok(json(&self.disconnect(&member, &by, parse(asked)?, link.as_deref()).await?))
        })
        .await;
    }
}

/// Leaves what `/metrics` also shows, and the callers of `user`.
pub(super) fn redact(callers: &mut Callers, user: &str) {
    callers.callers.retain(|caller| caller.who.user == user);
    if let Some(limits) = &mut callers.limits {
        limits.error.iter_mut().for_each(|error| *error = "its log has the cause".to_owned());
        limits.unused_rules.clear();
    }
}

pub(super) fn parse<T: DeserializeOwned>(request: Bytes) -> Result<T, Error> {
    serde_json::from_slice(&request).map_err(|error| invalid(&error.to_string()))
}

fn invalid(text: &str) -> Error {
    Error::Other(Code::InvalidArgument, text.to_owned())
}
