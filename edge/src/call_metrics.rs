//! Counters of client calls, for `/metrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use coracle_gateway::metrics::{ClientVersions, RpcCounters, RpcMetrics};
use coracle_gateway::{Method, ReplyWriter};

/// The counters of all RPCs, by path.
pub(crate) struct CallMetrics {
    counters: BTreeMap<&'static str, RpcCounters>,
    pub(crate) client_versions: ClientVersions,
    /// How many times `/metrics` was requested.
    pub(crate) scrapes: AtomicU64,
}

impl Default for CallMetrics {
    fn default() -> CallMetrics {
        let all = coracle_gateway::methods().map(|method| (method.rpc(), RpcCounters::default()));
        let (client_versions, scrapes) = Default::default();
        CallMetrics { counters: all.collect(), client_versions, scrapes }
    }
}

impl CallMetrics {
    /// Counts the start of a call. `version` is the API version that the client sent.
    pub(crate) fn begin(&self, method: &'static Method, version: Option<&str>) -> Call<'_> {
        self.client_versions.count(version, method.rpc_type() == "unary");
        let counters = &self.counters[method.rpc()];
        counters.started.fetch_add(1, Ordering::Relaxed);
        Call {
            method,
            counters,
            writer: Mutex::new((method.reply_writer(), 0)),
            is_finished: false,
        }
    }

    pub(crate) fn rpcs(&self) -> Vec<RpcMetrics<'_>> {
        let rpc = |method: &'static Method| RpcMetrics {
            service: method.service(),
            name: method.name(),
            kind: method.rpc_type(),
            counters: &self.counters[method.rpc()],
        };
        coracle_gateway::methods().map(rpc).collect()
    }
}

/// A call in flight. If it is dropped before [`Call::finish`], it counts as cancelled by the
/// client.
pub(crate) struct Call<'a> {
    pub(crate) method: &'static Method,
    counters: &'a RpcCounters,
    /// The reply writer, and the encoded length of the current reply so far.
    writer: Mutex<(ReplyWriter, usize)>,
    is_finished: bool,
}

impl Call<'_> {
    /// Encodes a request from JSON, and counts it.
    pub(crate) fn read_request(&self, json: &[u8]) -> Result<Bytes, Error> {
        let request = self.method.request_from_json(json);
        let request =
            request.map_err(|error| Error::Other(Code::InvalidArgument, error.to_string()))?;
        self.counters.count_received(request.len());
        Ok(request.into())
    }

    /// Counts a message that could not be read.
    pub(crate) fn receive_failed(&self) {
        self.counters.receive_failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Converts the next chunk of an encoded reply to JSON, and counts the reply at its end. In a
    /// stream, each reply is a line.
    pub(crate) fn write_reply(
        &self,
        chunk: impl Into<Bytes>,
        is_last: bool,
    ) -> Result<String, Error> {
        let chunk = chunk.into();
        let (writer, length) = &mut *self.writer.lock();
        *length += chunk.len();
        if is_last {
            self.counters.count_sent(std::mem::take(length));
        }
        let json = match self.method.server_streams() {
            true => writer.write_line(chunk, is_last),
            false => writer.write(chunk, is_last),
        };
        json.map_err(|error| Error::Other(Code::Internal, error.to_string()))
    }

    pub(crate) fn finish(mut self, result: &Result<(), Error>) {
        self.is_finished = true;
        self.counters
            .count_handled(result.as_ref().map_or_else(|error| error.code() as usize, |()| 0));
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            self.counters.count_handled(Code::Canceled as usize);
            let broken = u64::from(self.method.server_streams());
            self.counters.send_failures.fetch_add(broken, Ordering::Relaxed);
        }
    }
}
