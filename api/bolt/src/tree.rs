//! Builds one B+tree from its sorted entries in one pass, with one open page per level.
//!
//! A full page is written under the next page number, and its first key and number become an entry
//! of the page above. In the file, children therefore precede their parents, which bbolt accepts,
//! and the whole tree never has to be in memory.

use crate::format::{
    BRANCH_PAGE_FLAG, BUCKET_HEADER_BYTES, ELEMENT_BYTES, INLINE_BYTES_MAX, LEAF_PAGE_FLAG,
    PAGE_BYTES, PAGE_HEADER_BYTES, page_header,
};

/// Minimum number of children of a branch. With one child per branch (for keys of half a page),
/// each level would have as many pages as the one below, and the tree would never end.
const BRANCH_CHILDREN_MIN: usize = 2;
/// A leaf is closed only when its last page has at most this many unused bytes, or at most one per
/// [`BYTES_PER_PADDING`] used bytes. Padding is hashed, sent and stored like data, and with one
/// value of a few kilobytes per leaf it would be a fifth of the file.
const SMALL_PADDING_BYTES: usize = PAGE_BYTES / 8;
const BYTES_PER_PADDING: usize = 32;

/// Receives the finished pages. It always counts them, and keeps them unless the tree is only
/// measured.
pub(crate) struct PageSink {
    /// The number of the next page.
    pub(crate) next_page: u64,
    pub(crate) out: Option<Vec<u8>>,
}

impl PageSink {
    /// Adds a node; returns its page number.
    fn add(&mut self, flags: u16, node: &Node) -> u64 {
        let id = self.next_page;
        let bytes = node.bytes();
        let pages = bytes.div_ceil(PAGE_BYTES);
        self.next_page += pages as u64;
        if let Some(out) = &mut self.out {
            let end = out.len() + pages * PAGE_BYTES;
            node.write(id, flags, pages as u32 - 1, out);
            out.resize(end, 0);
        }
        id
    }
}

/// The content of a page that is being filled.
#[derive(Default)]
struct Node {
    elements: Vec<Element>,
    /// Keys and values, in the order of the elements.
    data: Vec<u8>,
    /// Bytes of values that are only measured, and therefore not in `data`.
    omitted_bytes: usize,
}

struct Element {
    key_length: u32,
    /// The value's length (0 in a branch), followed by a leaf element's flags or a branch element's
    /// child page.
    value_length: u32,
    flags_or_child: u64,
}

impl Node {
    fn bytes(&self) -> usize {
        PAGE_HEADER_BYTES
            + self.elements.len() * ELEMENT_BYTES
            + self.data.len()
            + self.omitted_bytes
    }

    /// Whether this branch is too full for another entry of `bytes`.
    fn is_full_branch_for(&self, bytes: usize) -> bool {
        self.elements.len() >= BRANCH_CHILDREN_MIN
            && self.bytes() + ELEMENT_BYTES + bytes > PAGE_BYTES
    }

    /// Whether this leaf is too full for another entry of `bytes`. A leaf that spans more than
    /// [`BYTES_PER_PADDING`] pages never grows by another overflow page.
    fn is_full_leaf_for(&self, bytes: usize) -> bool {
        let used = self.bytes();
        let padding = used.next_multiple_of(PAGE_BYTES) - used;
        let allowed = SMALL_PADDING_BYTES.max(used / BYTES_PER_PADDING);
        ELEMENT_BYTES + bytes > padding && padding <= allowed
    }

    fn push(&mut self, flags_or_child: u64, key: &[u8], value: &[u8]) {
        let (key_bytes, value_bytes) = (key.len() as u32, value.len() as u32);
        self.elements.push(Element {
            key_length: key_bytes,
            value_length: value_bytes,
            flags_or_child,
        });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn first_key(&self) -> &[u8] {
        let length = self.elements.first().map_or(0, |element| element.key_length as usize);
        &self.data[..length]
    }

    fn write(&self, id: u64, flags: u16, overflow: u32, out: &mut Vec<u8>) {
        let count = self.elements.len();
        out.extend_from_slice(&page_header(id, flags, count as u16, overflow));
        let mut data = 0;
        for (index, element) in self.elements.iter().enumerate() {
            // The distance from the element to its key, which follows the remaining elements.
            let position = ((count - index) * ELEMENT_BYTES + data) as u32;
            if flags == LEAF_PAGE_FLAG {
                out.extend_from_slice(&(element.flags_or_child as u32).to_le_bytes());
                out.extend_from_slice(&position.to_le_bytes());
                out.extend_from_slice(&element.key_length.to_le_bytes());
                out.extend_from_slice(&element.value_length.to_le_bytes());
            } else {
                out.extend_from_slice(&position.to_le_bytes());
                out.extend_from_slice(&element.key_length.to_le_bytes());
                out.extend_from_slice(&element.flags_or_child.to_le_bytes());
            }
            data += (element.key_length + element.value_length) as usize;
        }
        out.extend_from_slice(&self.data);
        out.resize(out.len() + self.omitted_bytes, 0);
    }

    fn clear(&mut self) {
        self.elements.clear();
        self.data.clear();
        self.omitted_bytes = 0;
    }
}

/// A tree that is being built.
#[derive(Default)]
pub(crate) struct TreeBuilder {
    leaf: Node,
    /// Open branch pages, the lowest level first.
    branches: Vec<Node>,
}

impl TreeBuilder {
    /// Adds an entry, whose key must be greater than all before.
    pub(crate) fn put(&mut self, flags: u32, key: &[u8], value: &[u8], pages: &mut PageSink) {
        if self.leaf.is_full_leaf_for(key.len() + value.len()) {
            self.close_leaf(pages);
        }
        self.leaf.push(u64::from(flags), key, value);
    }

    /// As [`TreeBuilder::put`] with a value of `length` bytes, for a tree that is only measured.
    pub(crate) fn measure(&mut self, key: &[u8], length: usize, pages: &mut PageSink) {
        if self.leaf.is_full_leaf_for(key.len() + length) {
            self.close_leaf(pages);
        }
        self.leaf.push(0, key, &[]);
        self.leaf.omitted_bytes += length;
    }

    fn close_leaf(&mut self, pages: &mut PageSink) {
        let child = pages.add(LEAF_PAGE_FLAG, &self.leaf);
        let first = self.leaf.first_key().to_vec();
        self.leaf.clear();
        self.add_child(0, first, child, pages);
    }

    /// Adds a finished page to the branches from `level` on.
    fn add_child(
        &mut self,
        mut level: usize,
        mut first: Vec<u8>,
        mut child: u64,
        pages: &mut PageSink,
    ) {
        while let Some(branch) = self.branches.get_mut(level) {
            if !branch.is_full_branch_for(first.len()) {
                branch.push(child, &first, &[]);
                return;
            }
            let full = pages.add(BRANCH_PAGE_FLAG, branch);
            let first_of_full = branch.first_key().to_vec();
            branch.clear();
            branch.push(child, &first, &[]);
            (first, child) = (first_of_full, full);
            level += 1;
        }
        let mut top = Node::default();
        top.push(child, &first, &[]);
        self.branches.push(top);
    }

    /// If the content is small, returns it as a bucket's value (header and leaf page) and empties
    /// the tree.
    pub(crate) fn take_inline_value(&mut self) -> Option<Vec<u8>> {
        if !self.branches.is_empty() || self.leaf.bytes() > INLINE_BYTES_MAX {
            return None;
        }
        let mut value = vec![0; BUCKET_HEADER_BYTES];
        self.leaf.write(0, LEAF_PAGE_FLAG, 0, &mut value);
        self.leaf.clear();
        Some(value)
    }

    /// Writes the open pages, empties the tree and returns the page number of the root.
    pub(crate) fn finish(&mut self, pages: &mut PageSink) -> u64 {
        if self.branches.is_empty() {
            let root = pages.add(LEAF_PAGE_FLAG, &self.leaf);
            self.leaf.clear();
            return root;
        }
        self.close_leaf(pages);
        let mut level = 0;
        loop {
            let branch = std::mem::take(&mut self.branches[level]);
            let child = pages.add(BRANCH_PAGE_FLAG, &branch);
            level += 1;
            if level == self.branches.len() {
                self.branches.clear();
                return child;
            }
            self.add_child(level, branch.first_key().to_vec(), child, pages);
        }
    }
}
