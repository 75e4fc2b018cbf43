//! Checks the headers of a gRPC request, and reads the call's options from them (W-13).
//!
//! The HTTP statuses and gRPC codes of refusals are those of grpc-go.

use std::time::Duration;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use coracle_core::error::Code;
use coracle_gateway::parse_timeout;
use coracle_http2::{Block, Head};

use super::call::Status;
use super::wire::with_status;

const GRPC: &[u8] = b"application/grpc";
/// Eight digits and a unit.
const MAX_TIMEOUT_LENGTH: usize = 9;
/// How much of a header an error repeats, because clients limit the size of trailers.
const MAX_QUOTED: usize = 128;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// What the client has chosen for a call.
#[derive(Default)]
pub(super) struct Options {
    pub(super) timeout: Option<Duration>,
    /// Whether messages may be compressed with gzip.
    pub(super) gzip: bool,
}

/// Whether the request is meant as gRPC, or as a variant such as gRPC-Web.
pub(super) fn is_grpc(head: &Head) -> bool {
    head.get("content-type").is_some_and(|value| value.starts_with(GRPC))
}

/// The options of a request that [`is_grpc`], or the whole response that refuses it.
pub(super) fn check(head: &Head) -> Result<Options, Block> {
    let mut options = Options::default();
    let mut has_host = false;
    for (name, value) in head.fields() {
        match name {
            b"content-type" if !matches!(value.get(GRPC.len()), None | Some(b'+' | b';')) => {
                let text = "invalid gRPC request content-type";
                return Err(refusal(415, Code::InvalidArgument, text, value));
            }
            b"grpc-timeout" => {
                let malformed = || refusal(400, Code::Internal, "malformed grpc-timeout:", value);
                options.timeout = Some(timeout(value).ok_or_else(malformed)?);
            }
            b"grpc-encoding" if value == b"gzip" => options.gzip = true,
            b"grpc-encoding" if !matches!(value, b"" | b"identity") => {
                let text = "grpc: Decompressor is not installed for grpc-encoding";
                let refusal = refusal(200, Code::Unimplemented, text, value);
                return Err(refusal.with("grpc-accept-encoding", b"gzip"));
            }
            b"host" if has_host => return Err(refusal(400, Code::Internal, "second host", value)),
            b"host" => has_host = true,
            _ if name.ends_with(b"-bin") && !is_base64(value) => {
                let text = "malformed binary metadata in header";
                return Err(refusal(400, Code::Internal, text, name));
            }
            _ => {}
        }
    }
    if head.method() != b"POST" {
        let refusal = refusal(405, Code::Internal, "invalid gRPC request method", head.method());
        return Err(refusal.with("allow", b"POST"));
    }
    Ok(options)
}

fn timeout(value: &[u8]) -> Option<Duration> {
    if value.len() > MAX_TIMEOUT_LENGTH || !value.first()?.is_ascii_digit() {
        return None;
    }
    parse_timeout(std::str::from_utf8(value).ok()?)
}

/// A proxy may have joined several values with commas.
fn is_base64(values: &[u8]) -> bool {
    values.split(|byte| *byte == b',').all(|value| BASE64.decode(value.trim_ascii()).is_ok())
}

fn refusal(http_status: u16, code: Code, text: &str, quoted: &[u8]) -> Block {
    let quoted = String::from_utf8_lossy(&quoted[..quoted.len().min(MAX_QUOTED)]);
    let head = Block::of_status(http_status).with("content-type", GRPC);
    with_status(head, &Status::new(code, format!("{text} {quoted:?}")))
}
