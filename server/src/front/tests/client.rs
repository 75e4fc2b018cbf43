//! A tonic client for the three RPCs that the tests call.

use coracle_core::api::etcdserverpb as pb;
use http::uri::PathAndQuery;
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

type CallResult<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub(super) struct TonicClient(Grpc<Channel>);

impl TonicClient {
    pub(super) fn new(channel: Channel) -> TonicClient {
        TonicClient(Grpc::new(channel))
    }

    pub(super) async fn put(&mut self, request: pb::PutRequest) -> CallResult<pb::PutResponse> {
        self.0.ready().await.unwrap();
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        self.0.unary(Request::new(request), path, ProstCodec::default()).await
    }

    pub(super) async fn range(
        &mut self,
        request: pb::RangeRequest,
    ) -> CallResult<pb::RangeResponse> {
        self.0.ready().await.unwrap();
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Range");
        self.0.unary(Request::new(request), path, ProstCodec::default()).await
    }

    pub(super) async fn watch(
        &mut self,
        request: impl Stream<Item = pb::WatchRequest> + Send + 'static,
    ) -> CallResult<Streaming<pb::WatchResponse>> {
        self.0.ready().await.unwrap();
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        self.0.streaming(Request::new(request), path, ProstCodec::default()).await
    }
}
