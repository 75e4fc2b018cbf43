//! A backup in an S3 bucket.

use std::io::{self, Read};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use std::{env, fmt, fs};

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use tokio::runtime::{Builder, Runtime};

use super::{Destination, Pieces};

/// The size of the parts of a large file. S3 allows 10,000 parts, so a file may have 167 GB.
const PART_BYTES: usize = 16 << 20;
/// The limit for a request. An upload gets one more second for each `SLOWEST_BYTES`.
const PATIENCE: Duration = Duration::from_secs(30);
const SLOWEST_BYTES: usize = 50_000;

/// It runs on the threads that wait for a request. It is never dropped, because that is not allowed
/// within another runtime.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

#[derive(Clone)]
pub(super) struct S3 {
    store: AmazonS3,
    bucket: String,
    prefix: String,
    secrets: Arc<[String]>,
}

impl S3 {
    pub(super) fn new(bucket: &str, prefix: &str) -> Result<S3> {
        let mut builder = with_profile(AmazonS3Builder::from_env())?;
        let endpoint =
            [Key::S3Endpoint, Key::Endpoint].iter().find_map(|key| builder.get_config_value(key));
        if let Some(endpoint) = endpoint {
            let is_plain = endpoint.starts_with("http://");
            ensure!(
                (is_plain || endpoint.starts_with("https://")) && !endpoint.contains(['@', ' ']),
                "AWS_ENDPOINT_URL must be http://HOST:PORT or https://HOST:PORT"
            );
            builder = builder.with_allow_http(is_plain);
        }
        let secrets = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token];
        let secrets: Arc<[String]> =
            secrets.iter().filter_map(|key| builder.get_config_value(key)).collect();
        // The library panics if it cannot put them into a header.
        let region = builder.get_config_value(&Key::Region);
        ensure!(
            !secrets.iter().chain(&region).any(|text| text.contains(char::is_control)),
            "the credentials or the region for S3 contain a line break"
        );
        let store = builder
            .with_bucket_name(bucket)
            // This limit covers a whole download; `run` limits each piece instead.
            .with_config(Key::Client(ClientConfigKey::Timeout), "24h")
            .with_retry(RetryConfig { max_retries: 3, retry_timeout: PATIENCE, ..<_>::default() })
            .build()?;
        Path::parse(prefix)?;
        Ok(S3 { store, bucket: bucket.to_owned(), prefix: prefix.to_owned(), secrets })
    }

    fn key(&self, name: &str) -> Result<Path> {
        Ok(Path::parse(format!("{}/{name}", self.prefix))?)
    }

    /// Waits for a request that sends `bytes`.
    fn run<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let limit = PATIENCE + Duration::from_secs((bytes / SLOWEST_BYTES) as u64);
        match RUNTIME.as_ref()?.block_on(async { tokio::time::timeout(limit, request).await }) {
            Ok(result) => {
                result.map_err(|error| anyhow!("{self}: {}", describe(error.into(), &self.secrets)))
            }
            Err(_) => Err(anyhow!("{self} has not answered within {limit:?}")),
        }
    }
}

/// Adds the settings from the files of AWS's tools, which the library does not read. The variables
/// take precedence.
fn with_profile(mut builder: AmazonS3Builder) -> Result<AmazonS3Builder> {
    let profile = env::var("AWS_PROFILE").unwrap_or_else(|_| "default".to_owned());
    let has_identity = [Key::AccessKeyId, Key::WebIdentityTokenFile]
        .iter()
        .any(|key| builder.get_config_value(key).is_some());
    let wanted = [
        "region",
        "endpoint_url",
        "aws_access_key_id",
        "aws_secret_access_key",
        "aws_session_token",
    ];
    let wanted = if has_identity { &wanted[..2] } else { &wanted[..] };
    let mut is_found = has_identity || ["", "default"].contains(&&*profile);
    for (variable, usual) in
        [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")]
    {
        let path =
            env::var_os(variable).map(Into::into).or_else(|| Some(env::home_dir()?.join(usual)));
        let bytes = path.and_then(|path| fs::read(path).ok()).unwrap_or_default();
        let mut is_chosen = false;
        for line in String::from_utf8_lossy(&coracle_api::text::decode(&bytes)).lines() {
            if let Some((section, _)) =
                line.trim().strip_prefix('[').and_then(|it| it.split_once(']'))
            {
                is_chosen = section.trim_start_matches("profile ").trim() == profile;
                is_found |= is_chosen;
            } else if let Some((name, value)) = line.split_once('=')
                && is_chosen
                && let Some(name) = wanted.iter().find(|it| it.eq_ignore_ascii_case(name.trim()))
            {
                let key = name.parse()?;
                if builder.get_config_value(&key).is_none() {
                    builder = builder.with_config(key, value.trim());
                }
            }
        }
    }
    ensure!(is_found, "the files in ~/.aws have no profile {profile:?}; check AWS_PROFILE");
    Ok(builder)
}

/// The error without credentials. A server may repeat the whole signed request in its response, and
/// the query of a request for temporary credentials contains a token.
fn describe(error: anyhow::Error, secrets: &[String]) -> String {
    let (text, cause) = (error.to_string(), error.root_cause().to_string());
    let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let text = match element("Code") {
        Some(code) => format!("{code}: {}", element("Message").unwrap_or_default()),
        None if text.contains("/latest/api/token") => {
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
        let (key, name) =
            (self.key(folder)?, |path: &Path| path.filename().unwrap_or_default().to_owned());
        if folder.is_empty() {
            let folders = self.run(0, self.store.list_with_delimiter(Some(&key)))?.common_prefixes;
            return Ok(folders.iter().map(|path| (name(path), 0)).collect());
        }
        // These folders have only files, but so many that each page needs its own time limit.
        let (mut listed, mut files) = (self.store.list(Some(&key)), Vec::new());
        while let Some(file) = self.run(0, listed.try_next())? {
            files.push((name(&file.location), file.size));
        }
        Ok(files)
    }

    fn put(&self, name: &str, pieces: Pieces<'_>) -> Result<()> {
        let (key, mut rest) = (self.key(name)?, Bytes::new());
        let mut part = next_part(&mut rest, pieces)?;
        if part.content_length() < PART_BYTES {
            return self.run(part.content_length(), self.store.put(&key, part)).map(drop);
        }
        let mut upload = self.run(0, self.store.put_multipart(&key))?;
        let send = || {
            while part.content_length() > 0 {
                self.run(PART_BYTES, upload.put_part(part))?;
                part = next_part(&mut rest, pieces)?;
            }
            self.run(PART_BYTES, upload.complete()).map(drop)
        };
        // If this fails too, the bucket's lifecycle rule removes the parts.
        send().inspect_err(|_| _ = self.run(0, upload.abort()))
    }

    fn open(&self, name: &str) -> Result<Option<Box<dyn Read>>> {
        let file = self.run(0, found(self.store.get(&self.key(name)?)))?;
        let download = |pieces| Download { s3: self.clone(), pieces, piece: Bytes::new() };
        Ok(file.map(|file| Box::new(download(file.into_stream().fuse().boxed())) as _))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let removed = self.run(0, found(self.store.delete(&self.key(name)?)));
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

/// All parts but the last have exactly [`PART_BYTES`], which some servers require.
fn next_part(rest: &mut Bytes, pieces: Pieces<'_>) -> Result<PutPayload> {
    let (mut part, mut room) = (Vec::new(), PART_BYTES);
    while room > 0 {
        if rest.is_empty() {
            let Some(piece) = pieces.next() else { break };
            *rest = piece?;
            continue;
        }
        let taken = rest.split_to(room.min(rest.len()));
        room -= taken.len();
        part.push(taken);
    }
    Ok(part.into_iter().collect())
}

struct Download {
    s3: S3,
    pieces: BoxStream<'static, object_store::Result<Bytes>>,
    piece: Bytes,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.s3.run(0, self.pieces.try_next()).map_err(io::Error::other)? {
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
            assert_eq!(describe(anyhow!(error), &["KEY".to_owned()]), shown);
        }
    }
}
