//! Carries out unary RPCs by their names, for hosts that receive whole encoded requests.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::auth::Caller;
use crate::error::{Code, Error};
use crate::node::Node;

impl Node {
    /// Carries out the unary RPC `name`, such as `Put`; returns its whole response. Names are
    /// unique across services, and their case does not matter.
    pub async fn call(
        self: &Arc<Self>,
        by: &Caller,
        name: &str,
        request: Bytes,
    ) -> Result<Vec<u8>, Error> {
        macro_rules! call {
            ($name:literal by_host $method:ident) => { call!($name unary $method) };
            ($name:literal unary $method:ident) => {
                if name.eq_ignore_ascii_case($name) {
                    let invalid = |error| Error::Other(Code::InvalidArgument, format!("{error}"));
                    let request = Message::decode(request).map_err(invalid)?;
                    // Boxed, so that a small call does not take the memory of the largest one.
                    return Ok(Box::pin(self.$method(by, request)).await?.encode_to_vec());
                }
            };
            ($name:literal $stream:ident $function:ident) => {};
        }
        macro_rules! calls {
            ($($_:literal { $($name:literal $kind:ident $method:ident $($path:literal)*;)* })*) => {
                $($(call!($name $kind $method);)*)*
            };
        }
        crate::rpcs!(calls);
        Err(Error::Other(Code::Unimplemented, format!("unknown method {name}")))
    }
}
