//! Tests of calls that end in the middle of a chunked message.

use std::future::pending;

use h2::Reason;

use super::protocol::{connect, grpc_request};
use super::*;

const MESSAGE_BYTES: usize = 100;

/// A handler that sends part of a message, then fails with `error`, or hangs if there is none.
struct PartialMessageHandler {
    sent_bytes: usize,
    error: Option<Error>,
}

impl Handler for PartialMessageHandler {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        let (_, mut responses) = call.stream::<()>();
        responses.begin_message(MESSAGE_BYTES);
        responses.send_chunk(vec![0; self.sent_bytes].into());
        let error = self.error.clone();
        Ok(Box::pin(async move {
            let ended = match error {
                Some(error) => Err(error.into()),
                None => responses.unless_client_gone(pending()).await,
            };
            responses.finish(ended);
        }))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        _: http::Request<RequestBody>,
    ) -> HttpReply {
        unreachable!("these tests make only gRPC calls")
    }
}

/// Makes a call, and returns the code in its trailers or the reason for its reset.
async fn call_outcome(handler: PartialMessageHandler, limit: &str) -> Result<Code, Reason> {
    let (front, address) = serve(None, handler);
    let head = grpc_request("http://member/Service/Method").header("grpc-timeout", limit);
    let mut client = connect(address).await;
    let (response, _) = client.send_request(head.body(()).unwrap(), true).unwrap();
    let trailers = async {
        let mut body = response.await?.into_body();
        while body.data().await.transpose()?.is_some() {}
        body.trailers().await
    };
    let trailers = trailers.await.map_err(|error| error.reason().unwrap());
    front.shutdown();
    Ok(Code::from_bytes(trailers?.unwrap()["grpc-status"].as_bytes()))
}

#[tokio::test]
async fn a_deadline_inside_a_message_resets_the_stream() {
    for (sent_bytes, expected) in [
        (0, Err(Reason::CANCEL)),
        (MESSAGE_BYTES - 1, Err(Reason::CANCEL)),
        (MESSAGE_BYTES, Ok(Code::DeadlineExceeded)),
    ] {
        assert_eq!(
            call_outcome(PartialMessageHandler { sent_bytes, error: None }, "300m").await,
            expected
        );
    }
}

#[tokio::test]
async fn an_error_inside_a_message_resets_the_stream() {
    for (sent_bytes, error, expected) in [
        (0, Error::Stopped, Err(Reason::INTERNAL_ERROR)),
        (1, Error::client_too_slow(), Err(Reason::ENHANCE_YOUR_CALM)),
        (MESSAGE_BYTES - 1, Error::NoLeader, Err(Reason::INTERNAL_ERROR)),
        (MESSAGE_BYTES, Error::NoLeader, Ok(Code::Unavailable)),
    ] {
        assert_eq!(
            call_outcome(PartialMessageHandler { sent_bytes, error: Some(error) }, "1H").await,
            expected
        );
    }
}
