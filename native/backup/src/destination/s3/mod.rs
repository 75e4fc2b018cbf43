//! A backup in an S3 bucket.

mod addressing;
mod settings;

use std::fmt;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Buf, Bytes};
use coracle_core::sync::Mutex;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3ConfigKey as Key, Checksum};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{
    ClientConfigKey, GetOptions, GetRange, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig,
};
use tokio::runtime::{Builder, Runtime};

use self::settings::Settings;
use super::{Chunks, Destination, Outage, Reader};

/// The part size of a multipart upload. S3 allows 10,000 parts, which limits a file to 167 GB.
const PART_BYTES: usize = 16 << 20;
/// The timeout of a request. An upload gets one more second per `MIN_BYTES_PER_SECOND` bytes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_BYTES_PER_SECOND: usize = 50_000;
/// The credential and certificate files are reloaded after this long.
const SETTINGS_TTL: Duration = Duration::from_secs(1);
/// The instance metadata path at which `object_store` requests the instance role if it finds no
/// other credentials.
const METADATA_PATH: &str = "/latest/api/token";

/// The tokio runtime for S3 requests, driven by the threads that block on them. It is never
/// dropped, because tokio forbids dropping a runtime within another runtime.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

pub(super) struct S3 {
    bucket: String,
    prefix: String,
    /// The client, and when its settings were last read.
    client: Mutex<Option<(Arc<Client>, Instant)>>,
    /// Whether uploads carry a checksum. A bucket with Object Lock rejects uploads without one, and
    /// some other servers reject uploads with one, so it is sent only after a server has required
    /// it.
    needs_checksums: AtomicBool,
}

struct Client {
    store: AmazonS3,
    settings: Settings,
    sends_checksums: bool,
    /// The endpoint with the bucket in its host name, for `addressing_style`.
    hosted_endpoint: Option<String>,
    bucket: String,
    /// The destination's address, for errors.
    address: String,
}

impl S3 {
    /// Creates the destination without reading settings, so that a misconfiguration fails requests
    /// rather than the member's startup.
    pub(super) fn new(bucket: &str, prefix: &str) -> Result<S3> {
        Path::parse(prefix)?;
        Ok(S3 {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            client: Mutex::new(None),
            needs_checksums: AtomicBool::new(false),
        })
    }

    fn key(&self, name: &str) -> Result<Path> {
        Ok(Path::parse(format!("{}/{name}", self.prefix))?)
    }

    /// A client with the current settings.
    fn client(&self) -> Result<Arc<Client>> {
        let mut cached = self.client.lock();
        let sends_checksums = self.needs_checksums.load(Ordering::Relaxed);
        let had_keys = cached.as_ref().is_some_and(|(client, _)| client.settings.has_keys());
        let former = cached.clone().filter(|(it, _)| it.sends_checksums == sends_checksums);
        if let Some((client, _)) = former.as_ref().filter(|(_, at)| at.elapsed() < SETTINGS_TTL) {
            return Ok(client.clone());
        }
        let settings = Settings::read(settings::env_vars()).with_context(|| self.to_string())?;
        // If the profile has lost its keys, `object_store` would silently fall back to the instance
        // role.
        ensure!(settings.has_keys() || !had_keys, "{self}: the profile no longer has keys");
        let former = former.map(|(client, _)| client).filter(|client| client.settings == settings);
        // Reuse the virtual-hosted endpoint. If there is none because its DNS lookup failed, retry
        // the lookup.
        let hosted_endpoint =
            former.as_ref().and_then(|it| it.hosted_endpoint.clone()).or_else(|| {
                let endpoint = settings.endpoint().filter(|_| settings.adds_bucket_to_host())?;
                addressing::virtual_hosted_endpoint(&endpoint, &self.bucket)
            });
        let client = match former.filter(|client| client.hosted_endpoint == hosted_endpoint) {
            Some(client) => client,
            None => {
                let store = self.connect(&settings, sends_checksums, hosted_endpoint.as_deref());
                let store = store.with_context(|| self.to_string())?;
                let (bucket, address) = (self.bucket.clone(), self.to_string());
                Arc::new(Client {
                    store,
                    settings,
                    sends_checksums,
                    hosted_endpoint,
                    bucket,
                    address,
                })
            }
        };
        *cached = Some((client.clone(), Instant::now()));
        Ok(client)
    }

    fn connect(
        &self,
        settings: &Settings,
        sends_checksums: bool,
        hosted_endpoint: Option<&str>,
    ) -> Result<AmazonS3> {
        let mut builder = (settings.builder()?)
            .with_bucket_name(&self.bucket)
            // Not every server supports bulk deletes, and files are deleted one at a time anyway.
            .with_disable_bulk_delete(true)
            // This timeout covers a whole download; `run` applies one to each chunk instead.
            .with_config(Key::Client(ClientConfigKey::Timeout), "24h")
            .with_retry(RetryConfig {
                max_retries: 3,
                retry_timeout: REQUEST_TIMEOUT,
                ..<_>::default()
            });
        if sends_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(endpoint) = hosted_endpoint {
            builder = builder.with_config(Key::S3Endpoint, endpoint);
            builder = builder.with_virtual_hosted_style_request(true);
        }
        Ok(builder.build()?)
    }

    /// Uploads `first`, followed by the remaining parts if `first` is a full part.
    fn upload(&self, key: &Path, first: PutPayload, parts: &mut PartSplitter<'_>) -> Result<()> {
        let client = self.client()?;
        if first.content_length() < PART_BYTES {
            return client.run(first.content_length(), client.store.put(key, first)).map(drop);
        }
        let id = client.run(0, client.store.create_multipart(key))?;
        let send = || {
            let mut sent = Vec::new();
            let mut part = first;
            while part.content_length() > 0 {
                // Get the client again, because a long upload may outlast the credentials that it
                // started with.
                let client = self.client()?;
                let request = client.store.put_part(key, &id, sent.len(), part);
                sent.push(client.run(PART_BYTES, request)?);
                part = parts.next()?;
            }
            let client = self.client()?;
            client.run(PART_BYTES, client.store.complete_multipart(key, &id, sent)).map(drop)
        };
        // Abort the failed upload. If the abort fails too, the bucket's lifecycle rule removes the
        // parts.
        send().inspect_err(|_| _ = client.run(0, client.store.abort_multipart(key, &id)))
    }
}

impl Client {
    /// Blocks on a request, with a timeout that allows for sending `bytes`.
    fn run<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let limit = REQUEST_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        match RUNTIME.as_ref()?.block_on(async { tokio::time::timeout(limit, request).await }) {
            Ok(result) => result.map_err(|error| self.classify_error(&error.into())),
            Err(_) => {
                let text = format!("{} did not respond within {limit:?}", self.address);
                Err(Outage { text, has_connected: true }.into())
            }
        }
    }

    /// Redacts `error` and adds advice. A transient error becomes an [`Outage`].
    fn classify_error(&self, error: &anyhow::Error) -> anyhow::Error {
        let text = format!("{}: {}", self.address, describe(error, &self.settings.secrets()));
        if text.contains("invalid peer certificate") {
            return anyhow!("{text}; set AWS_CA_BUNDLE to a file with the server's CA certificate");
        }
        // `object_store` exposes the HTTP status only in the error message.
        let shown = error.to_string();
        let transient = ["status code: 5", "status code: 408", "status code: 429"];
        let codes = ["<Code>RequestTimeout<", "<Code>ExpiredToken<"];
        let has_connected = match error.chain().find_map(|it| it.downcast_ref::<HttpError>()) {
            Some(http) if http.kind() == HttpErrorKind::InvalidRequest => return anyhow!(text),
            Some(http) => http.kind() != HttpErrorKind::Connect,
            None if transient.iter().chain(&codes).any(|it| shown.contains(it)) => true,
            None => return anyhow!(self.with_addressing_advice(text)),
        };
        let has_connected = has_connected && !shown.contains(METADATA_PATH);
        Outage { text, has_connected }.into()
    }

    fn with_addressing_advice(&self, text: String) -> String {
        let endpoint = self.settings.endpoint().filter(|_| self.hosted_endpoint.is_none());
        let is_hosted = self.settings.endpoint_has_bucket();
        let response = text.strip_prefix(&self.address).unwrap_or(&text);
        match endpoint
            .and_then(|it| addressing::addressing_advice(response, &it, &self.bucket, is_hosted))
        {
            Some(advice) => format!("{text}; {advice}"),
            None => text,
        }
    }
}

/// Formats the error without credentials. A server may echo the whole signed request in its
/// response, and the query string of a request for temporary credentials contains a token.
fn describe(error: &anyhow::Error, secrets: &[String]) -> String {
    let (text, cause) = (error.to_string(), error.root_cause().to_string());
    let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let text = match element("Code") {
        Some(code) => format!("{code}: {}", element("Message").unwrap_or_default()),
        None if text.contains(METADATA_PATH) => {
            "found no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()
        }
        None => cause,
    };
    let words = text.split_whitespace().filter_map(|word| word.split('?').next()).take(60);
    let secrets = secrets.iter().filter(|secret| !secret.is_empty());
    secrets.fold(Vec::from_iter(words).join(" "), |text, secret| text.replace(secret, "***"))
}

impl fmt::Display for S3 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("s3://{}/{}", self.bucket, self.prefix).trim_end_matches('/'))
    }
}

impl Destination for S3 {
    fn list(&self, dir: &str) -> Result<Vec<(String, u64)>> {
        let client = self.client()?;
        let key = self.key(dir)?;
        let name = |path: &Path| path.filename().unwrap_or_default().to_owned();
        if dir.is_empty() {
            let listed = client.run(0, client.store.list_with_delimiter(Some(&key)))?;
            return Ok(listed.common_prefixes.iter().map(|path| (name(path), 0)).collect());
        }
        // These directories have no subdirectories, but so many files that each page of the listing
        // needs its own timeout.
        let mut listed = client.store.list(Some(&key));
        let mut files = Vec::new();
        while let Some(file) = client.run(0, listed.try_next())? {
            files.push((name(&file.location), file.size));
        }
        Ok(files)
    }

    fn put(&self, name: &str, chunks: Chunks<'_>) -> Result<()> {
        let key = self.key(name)?;
        let mut parts = PartSplitter { chunks, remainder: Bytes::new(), part_count: 0 };
        let first = parts.next()?;
        let had_checksum = self.needs_checksums.load(Ordering::Relaxed);
        let requires_checksum = |error: &anyhow::Error| {
            let text = error.to_string().replace(&self.to_string(), "").to_ascii_lowercase();
            ["checksum", "md5", "object lock"].iter().any(|word| text.contains(word))
        };
        match self.upload(&key, first.clone(), &mut parts) {
            Err(error) if !had_checksum && parts.part_count == 1 && requires_checksum(&error) => {
                self.needs_checksums.store(true, Ordering::Relaxed);
                self.upload(&key, first, &mut parts)
            }
            uploaded => uploaded,
        }
    }

    fn open_at(&self, name: &str, offset: u64) -> Result<Option<Reader>> {
        let client = self.client()?;
        let options =
            GetOptions::new().with_range((offset > 0).then_some(GetRange::Offset(offset)));
        let file =
            client.run(0, ignore_not_found(client.store.get_opts(&self.key(name)?, options)))?;
        let download = |chunks| Download { client, chunks, chunk: Bytes::new() };
        Ok(file.map(|file| Box::new(download(file.into_stream().fuse().boxed())) as _))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let client = self.client()?;
        let removed = client.run(0, ignore_not_found(client.store.delete(&self.key(name)?)));
        removed.map(drop).with_context(|| format!("cannot delete {name}"))
    }
}

async fn ignore_not_found<T>(
    request: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<Option<T>> {
    match request.await {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Splits a file into parts for a multipart upload.
struct PartSplitter<'a> {
    chunks: Chunks<'a>,
    remainder: Bytes,
    part_count: usize,
}

impl PartSplitter<'_> {
    /// Returns the next part. All but the last have exactly [`PART_BYTES`], which some servers
    /// require.
    fn next(&mut self) -> Result<PutPayload> {
        self.part_count += 1;
        let mut part = Vec::new();
        let mut room = PART_BYTES;
        while room > 0 {
            if self.remainder.is_empty() {
                let Some(chunk) = self.chunks.next() else { break };
                self.remainder = chunk?;
                continue;
            }
            let taken = self.remainder.split_to(room.min(self.remainder.len()));
            room -= taken.len();
            part.push(taken);
        }
        Ok(part.into_iter().collect())
    }
}

struct Download {
    client: Arc<Client>,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            // Treat any error during a download as transient: the retry will show whether it
            // persists.
            let broken = |error: anyhow::Error| {
                io::Error::other(Outage { text: error.to_string(), has_connected: true })
            };
            match self.client.run(0, self.chunks.try_next()).map_err(broken)? {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        (&mut self.chunk).reader().read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_contain_no_credentials() {
        for (error, shown) in [
            (
                "403: <Code>Denied</Code><Message>bad KEY</Message><Token>t</Token>",
                "Denied: bad ***",
            ),
            ("POST https://sts/?WebIdentityToken=t failed", "POST https://sts/ failed"),
        ] {
            assert_eq!(describe(&anyhow!(error), &["KEY".to_owned()]), shown);
        }
    }
}
