//! Tells the web UI what the caller may change, so that it offers nothing else. The node still
//! checks every request.

use coracle_api::console::{KeyInterval, Rights};
use coracle_core::api::authpb::permission::Type;
use coracle_core::api::etcdserverpb::{AuthRoleGetRequest, AuthUserGetRequest};
use coracle_core::auth::{Caller, Permissions};
use coracle_core::error::Error;
use coracle_core::key_range::{KeyRange, KeySet};
use futures_util::future::try_join_all;

use super::Console;
use super::site::RouteError;

impl Console {
    pub(super) async fn rights(&self, by: &Caller) -> Result<Rights, RouteError> {
        self.member.authenticator().require_user_for_status(by).await?;
        let Some(rights) = self.member.inspector().permissions(by).await? else {
            return Ok(Rights { editable: vec![KeyInterval::default()] });
        };
        let name = self.member.authenticator().user_name(by).ok_or(Error::InvalidAuthToken)?;
        let roles = self.member.user_get(by, AuthUserGetRequest { name }).await?.roles;
        let roles =
            roles.into_iter().map(|role| self.member.role_get(by, AuthRoleGetRequest { role }));
        let mut editable = KeySet::default();
        for granted in try_join_all(roles).await?.into_iter().flat_map(|role| role.perm) {
            let end = match KeyRange::new(&granted.key, &granted.range_end) {
                KeyRange::Key(key) => Some([key, &[0]].concat().into()),
                KeyRange::Between(..) => Some(granted.range_end.clone()),
                KeyRange::From(_) => None,
            };
            if matches!(Type::try_from(granted.perm_type), Ok(Type::Write | Type::Readwrite)) {
                for (start, end) in rights.readable_intervals(&(granted.key, end)) {
                    editable.insert_interval(start, end);
                }
            }
        }
        let editable = editable.intervals().map(|(start, end)| KeyInterval {
            start: start[..].into(),
            end: end.map(|end| end[..].into()),
        });
        Ok(Rights { editable: editable.collect() })
    }

    /// Whether `rights`, which are `None` for the `root` role, allow writing all keys of `lease`.
    pub(super) fn may_use_lease(&self, rights: Option<&Permissions>, lease: i64) -> bool {
        let first_key_from = |from: &[u8]| self.member.lessor().first_key_from(lease, from);
        rights.is_none_or(|rights| rights.may_write_all(&first_key_from))
    }

    /// Why `rights` do not allow writing `key` with `lease`, if they do not.
    pub(super) fn denial_reason(
        &self,
        rights: Option<&Permissions>,
        key: &[u8],
        lease: i64,
    ) -> Option<&'static str> {
        if rights.is_some_and(|rights| !rights.may_write(&KeyRange::Key(key))) {
            return Some("you lack permission to write it");
        }
        (!self.may_use_lease(rights, lease))
            .then_some("you lack permission to write another key on its lease")
    }
}
