//! Checks the headers of a gRPC request, and reads the call's options from them (W-13).
//!
//! Rejections use the same HTTP statuses and gRPC codes as grpc-go.

use std::time::Duration;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use coracle_core::error::Code;
use coracle_gateway::parse_timeout;
use coracle_http2::{HeaderBlock, RequestHead};

use super::call::Status;
use super::wire::with_status;

const GRPC_CONTENT_TYPE: &[u8] = b"application/grpc";
/// Maximum length of `grpc-timeout`: eight digits and a unit.
const MAX_TIMEOUT_LENGTH: usize = 9;
/// Maximum number of a header's bytes quoted in an error, because clients limit the size of
/// trailers.
const MAX_QUOTED_BYTES: usize = 128;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The options that the client set in a call's headers.
#[derive(Default)]
pub(super) struct CallOptions {
    pub(super) timeout: Option<Duration>,
    /// Whether messages may be compressed with gzip.
    pub(super) gzip: bool,
    /// Whether there is an `Origin` header, which browsers add to every POST.
    pub(super) has_origin: bool,
}

/// Whether the request is meant as gRPC, or as a variant such as gRPC-Web.
pub(super) fn is_grpc(head: &RequestHead) -> bool {
    head.get("content-type").is_some_and(|value| value.starts_with(GRPC_CONTENT_TYPE))
}

/// Parses the options of a request that [`is_grpc`], or returns the complete response that rejects
/// it.
pub(super) fn parse_call_options(head: &RequestHead) -> Result<CallOptions, HeaderBlock> {
    let mut options = CallOptions::default();
    let mut has_host = false;
    for (name, value) in head.fields() {
        match name {
            b"content-type"
                if !matches!(value.get(GRPC_CONTENT_TYPE.len()), None | Some(b'+' | b';')) =>
            {
                let text = "invalid gRPC request content-type";
                return Err(rejection(415, Code::InvalidArgument, text, value));
            }
            b"grpc-timeout" => {
                let malformed = || rejection(400, Code::Internal, "malformed grpc-timeout:", value);
                options.timeout = Some(parse_timeout_header(value).ok_or_else(malformed)?);
            }
            b"grpc-encoding" if value == b"gzip" => options.gzip = true,
            b"grpc-encoding" if !matches!(value, b"" | b"identity") => {
                let text = "grpc: Decompressor is not installed for grpc-encoding";
                let refusal = rejection(200, Code::Unimplemented, text, value);
                return Err(refusal.with("grpc-accept-encoding", b"gzip"));
            }
            b"host" if has_host => {
                return Err(rejection(400, Code::Internal, "second host", value));
            }
            b"host" => has_host = true,
            b"origin" => options.has_origin = true,
            _ if name.ends_with(b"-bin") && !is_base64(value) => {
                let text = "malformed binary metadata in header";
                return Err(rejection(400, Code::Internal, text, name));
            }
            _ => {}
        }
    }
    if head.method() != b"POST" {
        let refusal = rejection(405, Code::Internal, "invalid gRPC request method", head.method());
        return Err(refusal.with("allow", b"POST"));
    }
    Ok(options)
}

fn parse_timeout_header(value: &[u8]) -> Option<Duration> {
    if value.len() > MAX_TIMEOUT_LENGTH || !value.first()?.is_ascii_digit() {
        return None;
    }
    parse_timeout(std::str::from_utf8(value).ok()?)
}

/// Whether each comma-separated value is base64. A proxy may have joined several values.
fn is_base64(values: &[u8]) -> bool {
    values.split(|byte| *byte == b',').all(|value| BASE64.decode(value.trim_ascii()).is_ok())
}

fn rejection(http_status: u16, code: Code, text: &str, quoted: &[u8]) -> HeaderBlock {
    let quoted = String::from_utf8_lossy(&quoted[..quoted.len().min(MAX_QUOTED_BYTES)]);
    let head = HeaderBlock::with_status(http_status).with("content-type", GRPC_CONTENT_TYPE);
    with_status(head, &Status::new(code, format!("{text} {quoted:?}")))
}
