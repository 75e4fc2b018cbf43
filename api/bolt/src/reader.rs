//! Reads a file that may be truncated, corrupt or malicious.
//!
//! The reader validates each number from the file before using it: page numbers against the high
//! water mark, lengths against the page, keys against their order. A traversal visits no page
//! twice, so it terminates wherever the pages point. It holds one page per level and goes no deeper
//! than [`DEPTH_MAX`] levels. Errors name the corrupt page and its offset in the file.

use std::io;

use bytes::Bytes;

use crate::format::{
    BRANCH_PAGE_FLAG, BUCKET_HEADER_BYTES, BUCKET_LEAF_FLAG, ELEMENT_BYTES, LEAF_PAGE_FLAG, Meta,
    PAGE_HEADER_BYTES, u16_at, u32_at, u64_at,
};

/// Maximum depth of a tree. A branch has at least two children, so a valid tree of forty levels
/// would already be larger than any disk.
const DEPTH_MAX: usize = 64;
/// The largest node that is read into memory, in bytes. A leaf can hold a value of any size, but
/// etcd accepts only some megabytes; a branch holds only keys.
const LEAF_BYTES_MAX: u64 = 1 << 28;
const BRANCH_BYTES_MAX: u64 = 1 << 24;
/// Maximum number of buckets in a file; etcd has ten.
const BUCKETS_MAX: usize = 1024;
/// bbolt reads this many bytes to find a meta page and rejects a shorter file.
const FILE_BYTES_MIN: u64 = 4096;
/// The possible page sizes as powers of two, 512 bytes to 64 KiB. If the first meta page is
/// corrupt, the second one is searched for at each of them.
const PAGE_SIZE_SHIFTS: std::ops::RangeInclusive<u32> = 9..=16;

/// A source that can be read at any offset, such as a file.
pub trait ReadAt {
    /// Fills `buffer` from `offset` on.
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

impl ReadAt for Bytes {
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let start = usize::try_from(offset).ok();
        let part = start.and_then(|start| self.get(start..)?.get(..buffer.len()));
        let part = part.ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(part);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(Bytes::len(self) as u64)
    }
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file is shorter than its two meta pages. The message is bbolt's.
    #[error("file size too small")]
    TooSmall,
    /// The file has no valid meta page. The message is bbolt's.
    #[error("invalid database")]
    Invalid,
    #[error("page {page} at offset {offset} is corrupt: {detail}")]
    Corrupt { page: u64, offset: u64, detail: String },
    #[error("reading page {page} at offset {offset}: {source}")]
    Io { page: u64, offset: u64, source: io::Error },
}

/// An open file, in the state that its newest valid meta page describes.
pub struct Database<R> {
    file: R,
    meta: Meta,
    buckets: Vec<Bucket>,
    /// The pages that belong to the tree of buckets.
    visited: VisitedPages,
}

/// A bucket of a file.
#[derive(Clone, Debug)]
pub struct Bucket {
    name: Bytes,
    content: BucketContent,
}

#[derive(Clone, Debug)]
enum BucketContent {
    Page(u64),
    /// An inlined leaf, and the page that contains it.
    Inline(Bytes, u64),
}

impl Bucket {
    pub fn name(&self) -> &[u8] {
        &self.name
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Bytes,
    pub value: Bytes,
}

/// A set of visited pages, with one bit per page.
#[derive(Clone, Debug, Default)]
pub struct VisitedPages(Vec<u64>);

impl VisitedPages {
    /// Adds a page; returns `false` if the set contained it already.
    fn add(&mut self, page: u64) -> bool {
        let (word, bit) = ((page / 64) as usize, 1 << (page % 64));
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        let first = self.0[word] & bit == 0;
        self.0[word] |= bit;
        first
    }
}

impl<R: ReadAt> Database<R> {
    /// Opens a file: reads its meta pages and the names of its buckets.
    pub fn open(file: R) -> Result<Database<R>, ReadError> {
        let length = file.len().map_err(|source| ReadError::Io { page: 0, offset: 0, source })?;
        let meta = newest_meta(&file, length)?;
        let (page_size, high_water) = (u64::from(meta.page_size), meta.high_water);
        if high_water.checked_mul(page_size).is_none_or(|end| end > length) {
            let detail =
                format!("the file has {length} bytes, of {high_water} pages of {page_size} each");
            return Err(ReadError::Corrupt { page: 0, offset: 0, detail });
        }
        let mut database =
            Database { file, meta, buckets: Vec::new(), visited: VisitedPages::default() };
        let mut buckets = Vec::new();
        let mut names = Cursor::new(
            &database,
            &BucketContent::Page(meta.root),
            BUCKET_LEAF_FLAG,
            VisitedPages::default(),
        )?;
        while let Some((page, entry)) = names.next_entry()? {
            if buckets.len() == BUCKETS_MAX {
                return Err(
                    database.corruption_error(page, format!("more than {BUCKETS_MAX} buckets"))
                );
            }
            buckets.push(database.parse_bucket(page, entry)?);
        }
        database.visited = names.into_visited();
        database.buckets = buckets;
        Ok(database)
    }

    /// The bucket that an entry of the root describes.
    fn parse_bucket(&self, page: u64, entry: Entry) -> Result<Bucket, ReadError> {
        let Entry { key: name, value } = entry;
        if value.len() < BUCKET_HEADER_BYTES {
            let detail = format!("the bucket {} has no header", name.escape_ascii());
            return Err(self.corruption_error(page, detail));
        }
        let content = match u64_at(&value, 0) {
            0 => BucketContent::Inline(value.slice(BUCKET_HEADER_BYTES..), page),
            root => BucketContent::Page(root),
        };
        Ok(Bucket { name, content })
    }

    /// The buckets, sorted by name.
    pub fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    /// The length of the used part of the file, in bytes.
    pub fn size(&self) -> u64 {
        self.meta.high_water * u64::from(self.meta.page_size)
    }

    /// The entries of a bucket, sorted by key.
    pub fn entries<'a>(&'a self, bucket: &Bucket) -> Result<Cursor<'a, R>, ReadError> {
        self.entries_unvisited(bucket, VisitedPages::default())
    }

    /// Like [`Database::entries`]; fails if the bucket contains a page in `visited`, which belongs
    /// to another bucket.
    pub fn entries_unvisited<'a>(
        &'a self,
        bucket: &Bucket,
        visited: VisitedPages,
    ) -> Result<Cursor<'a, R>, ReadError> {
        Cursor::new(self, &bucket.content, 0, visited)
    }

    /// Continues where a cursor of this database was [suspended](Cursor::suspend).
    pub fn resume(&self, position: CursorPosition) -> Cursor<'_, R> {
        let CursorPosition { path, last_key, visited } = position;
        Cursor { database: self, flags: 0, path, last_key, visited }
    }

    /// The pages of the tree of buckets, as the initial `visited` set for
    /// [`Database::entries_unvisited`].
    pub fn visited(&self) -> VisitedPages {
        self.visited.clone()
    }

    /// Reads the node that begins at `page`, with its overflow pages.
    fn read_node(&self, page: u64) -> Result<Node, ReadError> {
        let page_size = u64::from(self.meta.page_size);
        if !(2..self.meta.high_water).contains(&page) {
            let detail = format!("there is no such page among {}", self.meta.high_water);
            return Err(self.corruption_error(page, detail));
        }
        let offset = page * page_size;
        let failed = |source| ReadError::Io { page, offset, source };
        let mut bytes = vec![0; self.meta.page_size as usize];
        self.file.read_exact_at(offset, &mut bytes).map_err(failed)?;
        let (id, overflow) = (u64_at(&bytes, 0), u64::from(u32_at(&bytes, 12)));
        if id != page {
            return Err(self.corruption_error(page, format!("it identifies itself as page {id}")));
        }
        let flags = u16_at(&bytes, 8);
        let largest = if flags == BRANCH_PAGE_FLAG { BRANCH_BYTES_MAX } else { LEAF_BYTES_MAX };
        let length = (overflow + 1) * page_size;
        if overflow >= self.meta.high_water - page || length > largest {
            return Err(self.corruption_error(page, format!("it overflows by {overflow} pages")));
        }
        if overflow > 0 {
            bytes.resize(length as usize, 0);
            let rest = &mut bytes[page_size as usize..];
            self.file.read_exact_at(offset + page_size, rest).map_err(failed)?;
        }
        Node::new(bytes.into(), page).map_err(|detail| self.corruption_error(page, detail))
    }

    fn corruption_error(&self, page: u64, detail: String) -> ReadError {
        let offset = page.saturating_mul(u64::from(self.meta.page_size));
        ReadError::Corrupt { page, offset, detail }
    }
}

/// The valid meta page with the higher transaction number.
fn newest_meta<R: ReadAt>(file: &R, length: u64) -> Result<Meta, ReadError> {
    if length < FILE_BYTES_MIN {
        return Err(ReadError::Invalid);
    }
    let read = |page, offset: u64| {
        let mut header = [0; Meta::BYTES];
        if offset + header.len() as u64 > length {
            return Ok(None);
        }
        let read = file.read_exact_at(offset, &mut header);
        read.map_err(|source| ReadError::Io { page, offset, source })?;
        Ok(Meta::parse(&header))
    };
    let first = read(0, 0)?;
    let second = match first {
        Some(first) if length < 2 * u64::from(first.page_size) => {
            return Err(ReadError::TooSmall);
        }
        Some(first) => read(1, u64::from(first.page_size))?,
        None => {
            let mut found = None;
            for shift in PAGE_SIZE_SHIFTS {
                let size = 1 << shift;
                found = found.or(read(1, size)?.filter(|meta| u64::from(meta.page_size) == size));
            }
            found
        }
    };
    let newest = [first, second].into_iter().flatten().max_by_key(|meta| meta.transaction);
    newest.ok_or(ReadError::Invalid)
}

/// A page with its overflow pages, in memory.
struct Node {
    bytes: Bytes,
    page: u64,
    is_branch: bool,
    count: usize,
    next_index: usize,
}

impl Node {
    fn new(bytes: Bytes, page: u64) -> Result<Node, String> {
        if bytes.len() < PAGE_HEADER_BYTES {
            return Err("it has no header".to_owned());
        }
        let (flags, count) = (u16_at(&bytes, 8), usize::from(u16_at(&bytes, 10)));
        if flags != BRANCH_PAGE_FLAG && flags != LEAF_PAGE_FLAG {
            return Err(format!("its flags are {flags:#x}, neither branch nor leaf"));
        }
        if PAGE_HEADER_BYTES + count * ELEMENT_BYTES > bytes.len() {
            return Err(format!("it has no room for {count} elements"));
        }
        Ok(Node { bytes, page, is_branch: flags == BRANCH_PAGE_FLAG, count, next_index: 0 })
    }

    /// The offset of the next element; `None` after the last.
    fn next_element(&mut self) -> Option<usize> {
        let at = PAGE_HEADER_BYTES + self.next_index * ELEMENT_BYTES;
        self.next_index += 1;
        (self.next_index <= self.count).then_some(at)
    }

    /// The child page of the branch element at `at`.
    fn child(&self, at: usize) -> u64 {
        u64_at(&self.bytes, at + 8)
    }

    /// The flags and the entry of the leaf element at `at`.
    fn entry(&self, at: usize) -> Result<(u32, Entry), String> {
        let number = |field: usize| u64::from(u32_at(&self.bytes, at + 4 * field));
        let key = at as u64 + number(1);
        let value = key + number(2);
        let end = value + number(3);
        if end > self.bytes.len() as u64 {
            return Err(format!("element {} extends past its end", self.next_index - 1));
        }
        let part = |from: u64, to: u64| self.bytes.slice(from as usize..to as usize);
        let entry = Entry { key: part(key, value), value: part(value, end) };
        Ok((u32_at(&self.bytes, at), entry))
    }
}

/// Iterates over the entries of one tree.
pub struct Cursor<'a, R> {
    database: &'a Database<R>,
    /// The flags that all entries of this tree must have.
    flags: u32,
    path: Vec<Node>,
    last_key: Option<Bytes>,
    visited: VisitedPages,
}

/// The state of a [`Cursor`], which does not borrow its database.
pub struct CursorPosition {
    path: Vec<Node>,
    last_key: Option<Bytes>,
    visited: VisitedPages,
}

impl<'a, R: ReadAt> Cursor<'a, R> {
    fn new(
        database: &'a Database<R>,
        content: &BucketContent,
        flags: u32,
        visited: VisitedPages,
    ) -> Result<Cursor<'a, R>, ReadError> {
        let mut cursor = Cursor { database, flags, path: Vec::new(), last_key: None, visited };
        match content {
            BucketContent::Page(page) => cursor.descend(*page)?,
            BucketContent::Inline(bytes, page) => {
                let node = Node::new(bytes.clone(), *page);
                let node = node.map_err(|detail| database.corruption_error(*page, detail))?;
                if node.is_branch {
                    let detail = "an inline bucket contains a branch".to_owned();
                    return Err(database.corruption_error(*page, detail));
                }
                cursor.path.push(node);
            }
        }
        Ok(cursor)
    }

    fn descend(&mut self, page: u64) -> Result<(), ReadError> {
        if self.path.len() == DEPTH_MAX {
            return Err(self
                .database
                .corruption_error(page, format!("it is {DEPTH_MAX} levels deep")));
        }
        let node = self.database.read_node(page)?;
        let pages = node.bytes.len() as u64 / u64::from(self.database.meta.page_size);
        if !(page..page + pages).all(|page| self.visited.add(page)) {
            return Err(self
                .database
                .corruption_error(page, "two other pages point to it".to_owned()));
        }
        self.path.push(node);
        Ok(())
    }

    /// The next entry; `None` after the last and after an error.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Entry>, ReadError> {
        Ok(self.next_entry()?.map(|(_, entry)| entry))
    }

    /// The next entry and the page that holds it.
    fn next_entry(&mut self) -> Result<Option<(u64, Entry)>, ReadError> {
        while let Some(node) = self.path.last_mut() {
            let Some(at) = node.next_element() else {
                self.path.pop();
                continue;
            };
            if node.is_branch {
                let child = node.child(at);
                self.descend(child)?;
                continue;
            }
            let page = node.page;
            let database = self.database;
            let corrupt = |detail| database.corruption_error(page, detail);
            let (flags, entry) = node.entry(at).map_err(corrupt)?;
            if flags != self.flags {
                return Err(corrupt(format!("an entry has the flags {flags:#x}")));
            }
            if self.last_key.as_ref().is_some_and(|last| *last >= entry.key) {
                return Err(corrupt("its keys are out of order".to_owned()));
            }
            self.last_key = Some(entry.key.clone());
            return Ok(Some((page, entry)));
        }
        Ok(None)
    }

    pub fn suspend(self) -> CursorPosition {
        CursorPosition { path: self.path, last_key: self.last_key, visited: self.visited }
    }

    /// The pages visited so far.
    pub fn into_visited(self) -> VisitedPages {
        self.visited
    }
}
