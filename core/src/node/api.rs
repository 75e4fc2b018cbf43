//! etcd's API as methods of [`Node`]. Each only delegates to the method of its service in
//! `service`, which documents it.

use bytes::Bytes;
use coracle_api::backup::{EndBackupRequest, EndBackupResponse};
use coracle_api::moment::{Moment, MomentRequest};
use coracle_api::standby::{
    StandbyControlRequest, StandbyControlResponse, StandbyStatus, StandbyStatusRequest,
};
use prost::Message;

use super::Node;
use super::service::election::NodeObserver;
use super::service::keep_alive::NodeKeepAlive;
use super::service::maintenance::MaintenanceSnapshot;
use super::service::range_stream::NodeRangeStream;
use super::service::watch::NodeWatch;
use crate::api::{etcdserverpb as pb, v3electionpb};
use crate::auth::Caller;
use crate::error::{Code, Error};

/// Defines methods that delegate to a service. They are not `async`, because another async layer
/// would enlarge the future of every request.
macro_rules! delegate {
    ($($service:ident { $($method:ident($request:ty) -> $response:ty;)* })*) => {
        impl Node {$($(
            pub fn $method(
                &self,
                by: &Caller,
                request: $request,
            ) -> impl Future<Output = Result<$response, Error>> {
                self.$service.$method(by, request)
            }
        )*)*}
    };
}

macro_rules! delegate_unary {
    ($($service:literal $field:ident $package:ident {$(
        $name:literal $kind:ident $function:ident $(($request:ident) -> $response:ident)?
        $($json:literal)* { $($columns:tt)* }
    )*})*) => {
        delegate! {$($field {$($(
            $function(crate::api::$package::$request) -> crate::api::$package::$response;
        )?)*})*}
    };
}

crate::rpcs!(delegate_unary);

// The streaming RPCs, and the RPCs that etcd does not have.
delegate! {
    kv {
        range_stream(pb::RangeRequest) -> NodeRangeStream;
    }
    lease {
        lease_keep_alive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
    }
    inspector {
        moment(MomentRequest) -> Moment;
    }
    standby {
        standby_status(StandbyStatusRequest) -> StandbyStatus;
        standby_control(StandbyControlRequest) -> StandbyControlResponse;
    }
    backup {
        end_backup(EndBackupRequest) -> EndBackupResponse;
    }
}

impl Node {
    pub fn watch(&self, by: Caller) -> impl Future<Output = NodeWatch> {
        self.watch.watch(by)
    }

    pub fn revoke_token(&self, by: &Caller) -> impl Future<Output = Result<bool, Error>> {
        self.auth.revoke_token(by)
    }

    pub fn rotate_root_password(
        &self,
        rotation: crate::api::coraclepb::RootPasswordRotate,
    ) -> impl Future<Output = Result<(), Error>> {
        self.auth.rotate_root_password(rotation)
    }

    pub fn keep_alive<'a>(&'a self, by: &'a Caller) -> NodeKeepAlive<'a> {
        self.lease.keep_alive(by)
    }

    pub fn snapshot(
        &self,
        by: &Caller,
    ) -> impl Future<Output = Result<MaintenanceSnapshot, Error>> {
        self.maintenance.snapshot(by)
    }

    pub fn observe(&self, by: Caller, request: v3electionpb::LeaderRequest) -> NodeObserver {
        self.election.observe(by, request)
    }

    /// Executes the unary RPC `name`, such as `Put`; returns its whole response. Names are
    /// unique across services, and their case does not matter.
    pub async fn call(&self, by: &Caller, name: &str, request: Bytes) -> Result<Vec<u8>, Error> {
        macro_rules! call {
            ($name:literal by_host $method:ident) => { call!($name unary $method) };
            ($name:literal unary $method:ident) => {
                if name.eq_ignore_ascii_case($name) {
                    let invalid = |error| Error::Other(Code::InvalidArgument, format!("{error}"));
                    let request = Message::decode(request).map_err(invalid)?;
                    // Box the future, so that a small call does not take as much memory as the
                    // largest RPC's future.
                    return Ok(Box::pin(self.$method(by, request)).await?.encode_to_vec());
                }
            };
            ($name:literal $stream:ident $function:ident) => {};
        }
        macro_rules! calls {
            ($($service:literal $field:ident $package:ident {$(
                $name:literal $kind:ident $method:ident $(($request:ident) -> $response:ident)?
                $($json:literal)* { $($columns:tt)* }
            )*})*) => {
                $($(call!($name $kind $method);)*)*
            };
        }
        crate::rpcs!(calls);
        Err(Error::Other(Code::Unimplemented, format!("unknown method {name}")))
    }
}
