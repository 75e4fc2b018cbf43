//! Restores a store at the edge by multipart snapshot upload (`edge/src/restore/upload.rs`).
//!
//! All of the upload's requests are idempotent, so all are retried.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use coracle_api::error::Code;
use coracle_ctl::client::RpcError;
use coracle_ctl::environment::{ConnectionConfig, UploadOptions};
use http::Method;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use super::fetch;
use super::grpc::rpc_error;
use super::json::JsonClient;

/// The size of each part. It is far below Cloudflare's request limit of 100 MB, so that a retry is
/// cheap.
const PART_BYTES: u64 = 4 * 1024 * 1024;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The codes with which `finish` reports that nothing was restored.
const REJECTIONS: [u32; 2] = [Code::InvalidArgument as u32, Code::FailedPrecondition as u32];

#[derive(Clone, Copy)]
struct RequestTimeouts {
    /// The timeout of one attempt.
    attempt: Duration,
    /// How long a request is retried after its first failure.
    retry_window: Duration,
}

/// The default timeouts, chosen because a user's token expires after five minutes without a
/// request.
const DEFAULT_TIMEOUTS: RequestTimeouts =
    RequestTimeouts { attempt: Duration::from_secs(4 * 60), retry_window: Duration::from_secs(60) };
/// The timeouts of the first request, so that a wrong endpoint fails fast.
const BEGIN_TIMEOUTS: RequestTimeouts =
    RequestTimeouts { retry_window: Duration::from_secs(5), ..DEFAULT_TIMEOUTS };
/// The timeouts of the last request, during which one member sends the snapshot to the others.
const FINISH_TIMEOUTS: RequestTimeouts =
    RequestTimeouts { attempt: Duration::from_secs(30 * 60), ..DEFAULT_TIMEOUTS };

#[derive(Deserialize)]
struct BeginResponse {
    upload: String,
    warning: Option<String>,
}

/// Replaces the data of the store at the connection's endpoint with the snapshot at `path`, and
/// waits until the store serves it. `warn` gets the store's warning before any data is sent.
pub(crate) async fn upload(
    connection: &ConnectionConfig,
    path: &str,
    UploadOptions { bump_revision, may_replace }: UploadOptions,
    warn: impl Fn(&str),
) -> Result<()> {
    let endpoint = connection.endpoints.first().map_or("", String::as_str);
    let file = File::open(path).with_context(|| format!("open {path}"))?;
    let metadata = file.metadata().with_context(|| format!("stat {path}"))?;
    ensure!(metadata.is_file(), "{path} is not a regular file");
    let size = metadata.len();

    let client = timeout(BEGIN_TIMEOUTS.attempt, JsonClient::connect(connection)).await;
    let client = client.with_context(|| format!("{endpoint} does not respond"))??;
    let post = async |path: String, body: Bytes, timeouts: RequestTimeouts| {
        send(&client, Method::POST, &path, body, timeouts).await
    };
    let bump = bump_revision.map(|amount| format!("&bump-revision={amount}")).unwrap_or_default();
    let begin = format!("/restore/begin?size={size}{bump}&replace={may_replace}");
    let begin_response = match post(begin, Bytes::new(), BEGIN_TIMEOUTS).await {
        Err(error) if error.code == Code::Unimplemented as u32 => bail!(
            "{endpoint} does not accept uploads: use `coracle restore` for a native cluster, or \
             upgrade the edge store"
        ),
        response => response?,
    };
    let foreign = |_| anyhow!("{endpoint} is not an edge store: its response has no upload ID");
    let BeginResponse { upload, warning } =
        serde_json::from_str(&begin_response).map_err(foreign)?;
    if let Some(warning) = warning {
        warn(&warning);
    }
    for offset in (0..size).step_by(PART_BYTES as usize) {
        let mut part = vec![0; PART_BYTES.min(size - offset) as usize];
        file.read_exact_at(&mut part, offset).with_context(|| format!("read {path}"))?;
        let target = format!("/restore/part?upload={upload}&offset={offset}");
        let sent = post(target, part.into(), DEFAULT_TIMEOUTS).await;
        sent.with_context(|| format!("the upload failed after {offset} of {size} bytes"))?;
    }
    match post(format!("/restore/finish?upload={upload}"), Bytes::new(), FINISH_TIMEOUTS).await {
        Ok(_) => {}
        Err(error) if REJECTIONS.contains(&error.code) => return Err(error.into()),
        Err(error) => bail!("the store has not confirmed the restore, so check its data: {error}"),
    }
    // The snapshot has replaced the users, so poll an endpoint that needs no credentials.
    let ready = send(&client, Method::GET, "/readyz", Bytes::new(), DEFAULT_TIMEOUTS).await;
    ready.map(drop).context("the snapshot was restored, but the store is not ready")
}

/// Sends a request, retrying while it fails with `Unavailable`, and returns the response body.
async fn send(
    client: &JsonClient,
    method: Method,
    path: &str,
    body: Bytes,
    timeouts: RequestTimeouts,
) -> Result<String, RpcError> {
    let unavailable = |text| rpc_error(Code::Unavailable, text);
    let attempt = async || {
        let response = client.request(method.clone(), path, body.clone()).await?;
        fetch::read_text(response).await.map_err(|error| unavailable(format!("{error:#}")))
    };
    let mut first_failure: Option<(Instant, RpcError)> = None;
    loop {
        let result = timeout(timeouts.attempt, attempt()).await;
        let late = |_| Err(unavailable("the store does not respond".to_owned()));
        let error = match result.unwrap_or_else(late) {
            Ok(text) => return Ok(text),
            Err(error) => error,
        };
        let (since, first) = first_failure.get_or_insert_with(|| (Instant::now(), error.clone()));
        if error.code != Code::Unavailable as u32 || since.elapsed() > timeouts.retry_window {
            // Report the first error too, because a retry often fails only as a consequence of it.
            return Err(match error == *first {
                true => error,
                false => RpcError { message: format!("{first}; on retry: {error}"), ..error },
            });
        }
        sleep(RETRY_DELAY).await;
    }
}
