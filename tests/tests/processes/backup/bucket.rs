//! A small S3 server with one bucket, for the refusals and faults of providers that a test cannot
//! have. `long` tests against a real server.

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

pub(super) enum Verdict {
    Serve,
    Refuse {
        status: u16,
        message: &'static str,
    },
    /// Sends so many bytes of the content, and closes the connection.
    Cut(usize),
}

type Rule = Arc<dyn Fn(&Request) -> Verdict + Send + Sync>;

#[derive(Clone)]
pub(super) struct Bucket {
    objects: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    rule: Arc<Mutex<Rule>>,
}

impl Bucket {
    /// Serves until the test ends. The backup's variables have no keys, and lead every other
    /// request for credentials to this server.
    pub(super) fn start() -> Result<(Bucket, Backup)> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let mut backup = Backup::new()?;
        let url = format!("http://{}", listener.local_addr()?);
        backup.address = "s3://bucket/of".to_owned();
        backup.variables = vec![
            format!("AWS_ENDPOINT_URL={url}"),
            format!("AWS_METADATA_ENDPOINT={url}"),
            format!("HOME={}", backup.folder.path().display()),
            "NO_PROXY=*".to_owned(),
        ];
        let inherited = std::env::vars().filter(|(name, _)| name.starts_with("AWS_"));
        backup.variables.splice(..0, inherited.map(|(name, _)| format!("{name}=")));
        let rule: Rule = Arc::new(|_| Verdict::Serve);
        let bucket = Bucket { objects: Arc::default(), rule: Arc::new(Mutex::new(rule)) };
        let served = bucket.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let served = served.clone();
                // A client may close its connection at any time.
                thread::spawn(move || _ = served.answer(&stream));
            }
        });
        Ok((bucket, backup))
    }

    pub(super) fn set_rule(&self, rule: impl Fn(&Request) -> Verdict + Send + Sync + 'static) {
        *self.rule.lock() = Arc::new(rule);
    }

    pub(super) fn keys(&self, part: &str) -> Vec<String> {
        let objects = self.objects.lock();
        objects.keys().filter(|key| key.contains(part)).cloned().collect()
    }

    pub(super) fn delete(&self, key: &str) {
        self.objects.lock().remove(key);
    }

    /// Answers one request.
    fn answer(&self, mut stream: &TcpStream) -> Result<()> {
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
        let verdict = rule(&request);
        let mut headers = String::new();
        let (status, content) = match (&verdict, &*request.method, stored) {
            (Verdict::Refuse { status, message }, ..) => {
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
            // Among these is the deletion of several keys at once.
            _ => (501, Vec::new()),
        };
        let sent = if let Verdict::Cut(bytes) = verdict { bytes } else { usize::MAX };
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
