//! Tells the program's allocator when to return memory to the operating system.
//!
//! The allocator is the program's choice, so a program that embeds a member installs no hooks, and
//! these calls do nothing.

use std::sync::OnceLock;

pub struct AllocatorHooks {
    /// Releases the calling thread's free pages.
    pub return_free_pages: fn(),
    /// Receives the number of entries that the member has applied since the last call.
    pub report_applied: fn(u64),
}

static HOOKS: OnceLock<AllocatorHooks> = OnceLock::new();

/// Installs the hooks for the whole process. Later calls have no effect.
pub fn install(hooks: AllocatorHooks) {
    HOOKS.get_or_init(|| hooks);
}

/// Returns to the OS the pages that have been free for a second. The allocator otherwise does that
/// only during later allocations. Each thread must call this, because each has its own pages.
pub(crate) fn return_free_pages() {
    if let Some(hooks) = HOOKS.get() {
        (hooks.return_free_pages)();
    }
}

pub(crate) fn report_applied(entries: u64) {
    if let Some(hooks) = HOOKS.get() {
        (hooks.report_applied)(entries);
    }
}
