//! `grpc.health.v1.Health`: whether this server accepts calls. W-08.

use std::collections::HashMap;

use coracle_core::error::{Code, Error};

use super::messages::health::health_check_response::ServingStatus;
use super::messages::health::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};
use super::{Context, Method, method};
use crate::front::call::Call;

pub(super) const METHODS: [Method; 3] = [
    method!("grpc.health.v1.Health" "Check" by_host check),
    method!("grpc.health.v1.Health" "List" by_host list),
    method!("grpc.health.v1.Health" "Watch" server_stream watch),
];

/// The only service with a status: the empty name, which means the whole server.
const SERVER: &str = "";

fn response(serving: bool) -> HealthCheckResponse {
    let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
    HealthCheckResponse { status: status as i32 }
}

async fn check(context: Context, call: Call) {
    call.unary(async |request: HealthCheckRequest| match request.service.as_str() {
        SERVER => Ok(response(*context.serving.borrow())),
        _ => Err(Error::Other(Code::NotFound, "unknown service".to_owned())),
    })
    .await;
}

async fn list(context: Context, call: Call) {
    call.unary(async |_: HealthListRequest| {
        let server = (SERVER.to_owned(), response(*context.serving.borrow()));
        Ok(HealthListResponse { statuses: HashMap::from([server]) })
    })
    .await;
}

/// Sends the status now and after each change. For an unknown service it sends "unknown" and keeps
/// the stream open, because the service could become known.
async fn watch(context: Context, call: Call) {
    let (mut requests, mut responses) = call.stream::<HealthCheckRequest>();
    let request = match requests.first().await {
        Ok(request) => request,
        Err(status) => return responses.finish(Err(status)),
    };
    let mut serving = context.serving;
    loop {
        let told = match request.service.as_str() {
            SERVER => response(*serving.borrow_and_update()),
            _ => HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 },
        };
        if !responses.send_when_ready(&told).await {
            return;
        }
        let changed = async {
            match request.service.as_str() {
                SERVER => serving.changed().await.is_ok(),
                _ => std::future::pending().await,
            }
        };
        if responses.unless_gone(changed).await != Some(true) {
            return responses.finish(Err(Error::Stopped.into()));
        }
    }
}
