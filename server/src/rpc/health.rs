//! `grpc.health.v1.Health`: whether this server accepts calls. W-08.

use std::collections::HashMap;

use coracle_core::auth::Caller;
use coracle_core::error::{Code, Error};

use super::{CallContext, Method, method};
use crate::front::call::{Call, ResponseSender, StreamAbort};
use crate::proto::health::health_check_response::ServingStatus;
use crate::proto::health::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};

pub(super) const METHODS: [Method; 3] = [
    method!("grpc.health.v1.Health" "Check" by_host check
        { effect: Read, audit: Read, cost: Monitoring, retry: true }),
    method!("grpc.health.v1.Health" "List" by_host list
        { effect: Read, audit: Read, cost: Monitoring }),
    method!("grpc.health.v1.Health" "Watch" server_stream watch
        { effect: Read, audit: Read, cost: Monitoring }),
];

/// The only service with a status: the empty name, which means the whole server.
const SERVER_SERVICE_NAME: &str = "";

fn response(serving: bool) -> HealthCheckResponse {
    let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
    HealthCheckResponse { status: status as i32 }
}

async fn check(context: CallContext, call: Call) {
    call.unary(async |request: HealthCheckRequest| match request.service.as_str() {
        SERVER_SERVICE_NAME => Ok(response(*context.serving.borrow())),
        _ => Err(Error::Other(Code::NotFound, "unknown service".to_owned())),
    })
    .await;
}

async fn list(context: CallContext, call: Call) {
    call.unary(async |_: HealthListRequest| {
        let server = (SERVER_SERVICE_NAME.to_owned(), response(*context.serving.borrow()));
        Ok(HealthListResponse { statuses: HashMap::from([server]) })
    })
    .await;
}

/// Sends the status now and after each change. For an unknown service it sends "unknown" and keeps
/// the stream open, because the service could become known.
async fn watch(
    context: &CallContext,
    _: Caller,
    request: HealthCheckRequest,
    responses: &mut ResponseSender,
) -> Result<(), StreamAbort> {
    if request.service != SERVER_SERVICE_NAME {
        let status = ServingStatus::ServiceUnknown as i32;
        responses.send_when_ready(&HealthCheckResponse { status }).await?;
        return responses.unless_client_gone(std::future::pending()).await;
    }
    let mut serving = context.serving.clone();
    loop {
        let current = response(*serving.borrow_and_update());
        responses.send_when_ready(&current).await?;
        responses.unless_client_gone(serving.changed()).await?.map_err(|_| Error::Stopped)?;
    }
}
