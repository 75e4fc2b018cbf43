//! A mock S3 server with one bucket, which simulates the errors and faults of cloud providers.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result};
use coracle_core::sync::Mutex;

use super::Backup;

pub(super) struct Request {
    pub(super) method: String,
    /// The path after the bucket's name.
    pub(super) key: String,
    /// The request line and the headers, in lower case.
    pub(super) head: String,
    /// Whether the bucket has this key.
    pub(super) exists: bool,
}

pub(super) enum BucketAction {
    Serve,
    Reject {
        status: u16,
        message: &'static str,
    },
    /// Sends only this many bytes of the body, and then closes the connection.
    Truncate(usize),
}

type RequestRule = Arc<dyn Fn(&Request) -> BucketAction + Send + Sync>;

#[derive(Clone)]
pub(super) struct Bucket {
    objects: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    rule: Arc<Mutex<RequestRule>>,
}

impl Bucket {
    /// Starts the server, which runs until the test ends. The returned backup's environment has no
    /// access keys, and directs all other credential lookups to this server.
    pub(super) fn start() -> Result<(Bucket, Backup)> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mut backup = Backup::new()?;
        let url = format!("http://{}", listener.local_addr()?);
        backup.address = "s3://bucket/of".to_owned();
        backup.env_vars = vec![
            format!("AWS_ENDPOINT_URL={url}"),
            format!("AWS_METADATA_ENDPOINT={url}"),
            format!("HOME={}", backup.dir.path().display()),
            "NO_PROXY=*".to_owned(),
        ];
        let inherited = std::env::vars().filter(|(name, _)| name.starts_with("AWS_"));
        backup.env_vars.splice(..0, inherited.map(|(name, _)| format!("{name}=")));
        let rule: RequestRule = Arc::new(|_| BucketAction::Serve);
        let bucket = Bucket { objects: Arc::default(), rule: Arc::new(Mutex::new(rule)) };
        let served = bucket.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let served = served.clone();
                // A client may close its connection at any time.
                thread::spawn(move || _ = served.handle_request(&stream));
            }
        });
        Ok((bucket, backup))
    }

    pub(super) fn set_rule(&self, rule: impl Fn(&Request) -> BucketAction + Send + Sync + 'static) {
        *self.rule.lock() = Arc::new(rule);
    }

    pub(super) fn keys_containing(&self, part: &str) -> Vec<String> {
        let objects = self.objects.lock();
        objects.keys().filter(|key| key.contains(part)).cloned().collect()
    }

    pub(super) fn delete(&self, key: &str) {
        self.objects.lock().remove(key);
    }

    /// Handles one request.
    fn handle_request(&self, mut stream: &TcpStream) -> Result<()> {
        let mut input = BufReader::new(stream);
        let mut head = String::new();
        while input.read_line(&mut head)? > 2 {}
        let mut words = head.split(' ');
        let method = words.next().context("a method")?.to_owned();
        let target = words.next().context("a path")?.replace("%2F", "/");
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let key = path.trim_start_matches("/bucket").trim_start_matches('/').to_owned();
        let head = head.to_ascii_lowercase();
        let number = |name: &str| head.split_once(name)?.1.split(['\r', '-']).next()?.parse().ok();
        let mut body = vec![0; number("\ncontent-length: ").unwrap_or(0)];
        input.read_exact(&mut body)?;
        let offset: Option<usize> = number("\nrange: bytes=");
        let stored = self.objects.lock().get(&key).cloned();
        let request = Request { method, key, head, exists: stored.is_some() };
        let rule = self.rule.lock().clone();
        let action = rule(&request);
        let mut headers = String::new();
        let (status, content) = match (&action, &*request.method, stored) {
            (BucketAction::Reject { status, message }, ..) => {
                let error = format!("<Error><Code>No</Code><Message>{message}</Message></Error>");
                (*status, error.into_bytes())
            }
            (_, "PUT", _) => {
                self.objects.lock().insert(request.key, body);
                (200, Vec::new())
            }
            (_, "DELETE", _) => {
                self.delete(&request.key);
                (204, Vec::new())
            }
            (_, "GET", _) if request.key.is_empty() => (200, self.list(query).into_bytes()),
            (_, "GET", Some(content)) => {
                let from = offset.unwrap_or(0);
                let size = content.len();
                headers = format!("Content-Range: bytes {from}-{}/{size}\r\n", size - 1);
                (if offset.is_some() { 206 } else { 200 }, content[from..].to_vec())
            }
            (_, "GET", None) => (404, Vec::new()),
            // All other operations, including multi-object delete, return 501 Not Implemented.
            _ => (501, Vec::new()),
        };
        let sent = if let BucketAction::Truncate(bytes) = action { bytes } else { usize::MAX };
        let head = format!(
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\nETag: \"e\"\r\n\
             Last-Modified: Mon, 02 Feb 2026 02:02:02 GMT\r\n{headers}\r\n",
            content.len()
        );
        Ok(stream.write_all(&[head.as_bytes(), &content[..sent.min(content.len())]].concat())?)
    }

    fn list(&self, query: &str) -> String {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix=")).unwrap_or_default();
        let objects = self.objects.lock();
        let row = |(key, content): (&String, &Vec<u8>)| {
            Some(match key.strip_prefix(prefix)?.split_once('/') {
                Some((name, _)) => {
                    format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                }
                None => format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size>\
                     <LastModified>2026-02-02T02:02:02Z</LastModified></Contents>",
                    content.len()
                ),
            })
        };
        let mut rows = Vec::from_iter(objects.iter().filter_map(row));
        rows.dedup();
        format!("<ListBucketResult>{}</ListBucketResult>", rows.concat())
    }
}
