//! The status of a standby, and the commands that promote it.

use std::sync::Arc;

use coracle_api::standby::{
    StandbyControlRequest, StandbyControlResponse, StandbyStatus, StandbyStatusRequest,
};

use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::mvcc::Store;
use crate::node::handles::Handles;
use crate::node::request_path::RequestPath;
use crate::node::request_path::authenticator::Authenticator;
use crate::node::request_path::router::{NO_PRIMARY_PROBLEM, Router};
use crate::standby::{Fencing, StandbyRole};

pub(in crate::node) struct StandbyService {
    router: Arc<Router>,
    authenticator: Arc<Authenticator>,
    store: Arc<Store>,
    cluster_id: u64,
}

impl StandbyService {
    pub(in crate::node) fn new(
        handles: &Handles,
        path: &RequestPath,
        router: &Arc<Router>,
    ) -> Self {
        StandbyService {
            router: router.clone(),
            authenticator: path.authenticator.clone(),
            store: handles.state.store.clone(),
            cluster_id: handles.identity.cluster_id,
        }
    }

    pub(in crate::node) fn status(&self) -> StandbyStatus {
        let mut status =
            self.router.standby.stored_status(self.cluster_id, self.store.current_revision());
        match self.router.link() {
            Ok(link) => link.describe(&mut status),
            Err(_) if self.router.is_standby() => status.problem = NO_PRIMARY_PROBLEM.to_owned(),
            // Only a member with `--standby-of` keeps the former primary fenced.
            Err(_) => status.promotion.iter_mut().for_each(|it| it.set_fencing(Fencing::Ended)),
        }
        status
    }

    pub(in crate::node) async fn standby_status(
        &self,
        by: &Caller,
        _: StandbyStatusRequest,
    ) -> Result<StandbyStatus, Error> {
        self.authenticator.require_user_for_status(by).await.map(|_| self.status())
    }

    pub(in crate::node) async fn standby_control(
        &self,
        by: &Caller,
        request: StandbyControlRequest,
    ) -> Result<StandbyControlResponse, Error> {
        self.authenticator.require_admin_for_status(by).await?;
        if self.router.standby.role() == StandbyRole::None {
            let text = "this cluster is no standby; pass the standby's members to --endpoints";
            return Err(Error::Other(Code::FailedPrecondition, text.to_owned()));
        }
        if !self.router.is_standby() && self.router.link().is_err() {
            let status = self.status();
            return Ok(StandbyControlResponse { status, was_done: true, ..<_>::default() });
        }
        self.router.link()?.clone().control(request).await
    }
}
