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
use super::{Destination, Outage, Pieces, Reader};

/// The size of the parts of a large file. S3 allows 10,000 parts, so a file may have 167 GB.
const PART_BYTES: usize = 16 << 20;
/// The limit for a request. An upload gets one more second for each `SLOWEST_BYTES`.
const PATIENCE: Duration = Duration::from_secs(30);
const SLOWEST_BYTES: usize = 50_000;
/// The files with credentials and certificates are read again after so long.
const SETTINGS_LIFE: Duration = Duration::from_secs(1);
/// The library asks here for the role of the instance if it has found no other credentials.
const METADATA_PATH: &str = "/latest/api/token";

/// It runs on the threads that wait for a request. It is never dropped, because that is not allowed
/// within another runtime.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

pub(super) struct S3 {
    bucket: String,
    prefix: String,
    /// The client, and when its settings were last read.
    client: Mutex<Option<(Arc<Client>, Instant)>>,
    /// A bucket with Object Lock refuses uploads without a checksum, and some other servers refuse
    /// those with one. So it is sent only after a server has asked for it.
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
    /// Reads no settings yet: a mistake in them fails the requests, not the start of a member.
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
        if let Some((client, _)) = former.as_ref().filter(|(_, at)| at.elapsed() < SETTINGS_LIFE) {
            return Ok(client.clone());
        }
        let settings = Settings::read(settings::variables()).with_context(|| self.to_string())?;
        // The library would go on with the role of the instance.
        ensure!(settings.has_keys() || !had_keys, "{self}: the profile no longer has keys");
        let former = former.map(|(client, _)| client).filter(|client| client.settings == settings);
        // A name that did not resolve is looked up again.
        let hosted_endpoint =
            former.as_ref().and_then(|it| it.hosted_endpoint.clone()).or_else(|| {
                let endpoint = settings.endpoint().filter(|_| settings.adds_bucket())?;
                addressing::with_bucket(&endpoint, &self.bucket)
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
            // Not every server has the request for several files, and files are deleted singly.
            .with_disable_bulk_delete(true)
            // This limit covers a whole download; `run` limits each piece instead.
            .with_config(Key::Client(ClientConfigKey::Timeout), "24h")
            .with_retry(RetryConfig { max_retries: 3, retry_timeout: PATIENCE, ..<_>::default() });
        if sends_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(endpoint) = hosted_endpoint {
            builder = builder.with_config(Key::S3Endpoint, endpoint);
            builder = builder.with_virtual_hosted_style_request(true);
        }
        Ok(builder.build()?)
    }

    /// Uploads `first`, and all further parts if it is a full one.
    fn upload(&self, key: &Path, first: PutPayload, parts: &mut Parts<'_>) -> Result<()> {
        let client = self.client()?;
        if first.content_length() < PART_BYTES {
            return client.run(first.content_length(), client.store.put(key, first)).map(drop);
        }
        let id = client.run(0, client.store.create_multipart(key))?;
        let send = || {
            let mut sent = Vec::new();
            let mut part = first;
            while part.content_length() > 0 {
                // An upload may last longer than its first credentials.
                let client = self.client()?;
                let request = client.store.put_part(key, &id, sent.len(), part);
                sent.push(client.run(PART_BYTES, request)?);
                part = parts.next()?;
            }
            let client = self.client()?;
            client.run(PART_BYTES, client.store.complete_multipart(key, &id, sent)).map(drop)
        };
        // If this fails too, the bucket's lifecycle rule removes the parts.
        send().inspect_err(|_| _ = client.run(0, client.store.abort_multipart(key, &id)))
    }
}

impl Client {
    /// Waits for a request that sends `bytes`.
    fn run<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let limit = PATIENCE + Duration::from_secs((bytes / SLOWEST_BYTES) as u64);
        match RUNTIME.as_ref()?.block_on(async { tokio::time::timeout(limit, request).await }) {
            Ok(result) => result.map_err(|error| self.explain(&error.into())),
            Err(_) => {
                let text = format!("{} did not respond within {limit:?}", self.address);
                Err(Outage { text, has_connected: true }.into())
            }
        }
    }

    /// Makes an [`Outage`] of an error that may pass.
    fn explain(&self, error: &anyhow::Error) -> anyhow::Error {
        let text = format!("{}: {}", self.address, describe(error, &self.settings.secrets()));
        if text.contains("invalid peer certificate") {
            return anyhow!("{text}; set AWS_CA_BUNDLE to a file with the server's CA certificate");
        }
        // The library shows the status of a response only in its text.
        let shown = error.to_string();
        let passing = ["status code: 5", "status code: 408", "status code: 429"];
        let codes = ["<Code>RequestTimeout<", "<Code>ExpiredToken<"];
        let has_connected = match error.chain().find_map(|it| it.downcast_ref::<HttpError>()) {
            Some(http) if http.kind() == HttpErrorKind::InvalidRequest => return anyhow!(text),
            Some(http) => http.kind() != HttpErrorKind::Connect,
            None if passing.iter().chain(&codes).any(|it| shown.contains(it)) => true,
            None => return anyhow!(self.with_addressing_advice(text)),
        };
        let has_connected = has_connected && !shown.contains(METADATA_PATH);
        Outage { text, has_connected }.into()
    }

    fn with_addressing_advice(&self, text: String) -> String {
        let endpoint = self.settings.endpoint().filter(|_| self.hosted_endpoint.is_none());
        let is_hosted = self.settings.endpoint_has_bucket();
        let answer = text.strip_prefix(&self.address).unwrap_or(&text);
        match endpoint.and_then(|it| addressing::advice(answer, &it, &self.bucket, is_hosted)) {
            Some(advice) => format!("{text}; {advice}"),
            None => text,
        }
    }
}

/// The error without credentials. A server may repeat the whole signed request in its response, and
/// the query of a request for temporary credentials contains a token.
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
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let client = self.client()?;
        let key = self.key(folder)?;
        let name = |path: &Path| path.filename().unwrap_or_default().to_owned();
        if folder.is_empty() {
            let listed = client.run(0, client.store.list_with_delimiter(Some(&key)))?;
            return Ok(listed.common_prefixes.iter().map(|path| (name(path), 0)).collect());
        }
        // These folders have only files, but so many that each page needs its own time limit.
        let mut listed = client.store.list(Some(&key));
        let mut files = Vec::new();
        while let Some(file) = client.run(0, listed.try_next())? {
            files.push((name(&file.location), file.size));
        }
        Ok(files)
    }

    fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()> {
        let key = self.key(name)?;
        let mut parts = Parts { pieces, rest: Bytes::new(), taken: 0 };
        let first = parts.next()?;
        let had_checksum = self.needs_checksums.load(Ordering::Relaxed);
        let asks_for_checksum = |error: &anyhow::Error| {
            let text = error.to_string().replace(&self.to_string(), "").to_ascii_lowercase();
            ["checksum", "md5", "object lock"].iter().any(|word| text.contains(word))
        };
        match self.upload(&key, first.clone(), &mut parts) {
            Err(error) if !had_checksum && parts.taken == 1 && asks_for_checksum(&error) => {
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
        let file = client.run(0, found(client.store.get_opts(&self.key(name)?, options)))?;
        let download = |pieces| Download { client, pieces, piece: Bytes::new() };
        Ok(file.map(|file| Box::new(download(file.into_stream().fuse().boxed())) as _))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let client = self.client()?;
        let removed = client.run(0, found(client.store.delete(&self.key(name)?)));
        removed.map(drop).with_context(|| format!("cannot delete {name}"))
    }
}

async fn found<T>(
    request: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<Option<T>> {
    match request.await {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Cuts a file into parts.
struct Parts<'a> {
    pieces: Pieces<'a>,
    rest: Bytes,
    taken: usize,
}

impl Parts<'_> {
    /// All parts but the last have exactly [`PART_BYTES`], which some servers require.
    fn next(&mut self) -> Result<PutPayload> {
        self.taken += 1;
        let mut part = Vec::new();
        let mut room = PART_BYTES;
        while room > 0 {
            if self.rest.is_empty() {
                let Some(piece) = self.pieces.next() else { break };
                self.rest = piece?;
                continue;
            }
            let taken = self.rest.split_to(room.min(self.rest.len()));
            room -= taken.len();
            part.push(taken);
        }
        Ok(part.into_iter().collect())
    }
}

struct Download {
    client: Arc<Client>,
    pieces: BoxStream<'static, object_store::Result<Bytes>>,
    piece: Bytes,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            // The download has begun, so a new request for its rest tells whether the error lasts.
            let broken = |error: anyhow::Error| {
                io::Error::other(Outage { text: error.to_string(), has_connected: true })
            };
            match self.client.run(0, self.pieces.try_next()).map_err(broken)? {
                Some(piece) => self.piece = piece,
                None => return Ok(0),
            }
        }
        (&mut self.piece).reader().read(buffer)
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
