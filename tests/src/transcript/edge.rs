//! Runs transcripts against an edge store.

use std::path::Path;

use anyhow::Result;

use super::processes::Servers;
use crate::edge::EdgeStore;

impl Servers for EdgeStore {
    fn dir(&self) -> &Path {
        self.dir()
    }

    fn placeholders(&self) -> Vec<(String, String)> {
        vec![
            (self.address(), "<client1>".to_owned()),
            ("member-1:2380".to_owned(), "<peer1>".to_owned()),
            ("member-1".to_owned(), "n1".to_owned()),
        ]
    }

    fn endpoints(&self) -> String {
        format!("http://{}", self.address())
    }

    fn restart(&mut self, _index: usize) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.restart())
    }

    fn log_tails(&self) -> String {
        self.log_text()
    }
}
