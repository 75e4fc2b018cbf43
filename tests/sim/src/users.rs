//! Authentication: an operator grants and revokes permissions of the user `guest`, and the guest
//! uses them.
//!
//! Each permission is for a different key. If the result of a command is unknown, only the checks
//! of that key are affected.

use bytes::Bytes;
use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use crate::check::{Request, Write};
use crate::commands::{Command, CommandLine, Commands};
use crate::laboratory::Laboratory;
use crate::violation::{Property, Violation};

/// The `--user` flag for all commands except the guest's.
pub const ROOT: &str = "--user root:root";
const GUEST: &str = "--user guest:guest";
/// The commands that enable authentication, in this order.
const SETUP: [&str; 6] = [
    "user add root:root",
    "user grant-role root root",
    "role add guest",
    "user add guest:guest",
    "user grant-role guest guest",
    "auth enable",
];
/// The error for a missing permission.
const PERMISSION_DENIED: &str = "permission denied";
/// The mean pause between two commands, in milliseconds.
const MEAN_PAUSE_MS: u64 = 300;

pub struct Users {
    random: SplitMix64,
    /// How many commands of [`SETUP`] have succeeded.
    setup_steps_done: usize,
    operator: Actor,
    guest: Actor,
    permissions: Vec<Permission>,
    pub violations: Vec<Violation>,
}

#[derive(Default)]
struct Actor {
    /// The running command's ID, and the index of the permission that it concerns.
    command: Option<(u64, usize)>,
    next_command_at: Nanos,
}

/// The permission to write one key: it is granted once and revoked once.
#[derive(Clone, Copy, Debug, Default)]
struct Permission {
    /// When the grant was confirmed. If the grant fails, the operator grants the next permission
    /// instead.
    granted_at: Option<Nanos>,
    /// When the operator first requested the permission's revocation.
    revoke_requested_at: Option<Nanos>,
    /// When the revocation was confirmed.
    revoked_at: Option<Nanos>,
}

impl Users {
    pub fn new(seed: u64) -> Users {
        Users {
            random: SplitMix64(seed ^ 0x05e5),
            setup_steps_done: 0,
            operator: Actor::default(),
            guest: Actor::default(),
            permissions: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// Starts the next commands on running nodes.
    pub fn tick(&mut self, lab: &mut Laboratory, commands: &mut Commands, up: &[NodeNumber]) {
        let now = lab.conductor.now();
        if up.is_empty() {
            return;
        }
        if self.operator.command.is_none() && self.operator.next_command_at <= now {
            let (line, index) = self.next_change(now);
            let id = commands.start(lab, self.random_node(up), CommandLine::new(line));
            self.operator.command = Some((id, index));
        }
        if self.guest.command.is_none()
            && self.guest.next_command_at <= now
            && !self.permissions.is_empty()
        {
            let newest = self.permissions.len() - 1;
            let index = newest.saturating_sub(self.random.next_below(2) as usize);
            let line = format!("put guest{index} {now} --prev-kv -w protobuf {GUEST}");
            let id = commands.start(lab, self.random_node(up), CommandLine::new(line));
            self.guest.command = Some((id, index));
        }
    }

    /// Whether no command is running.
    pub fn is_idle(&self) -> bool {
        self.operator.command.is_none() && self.guest.command.is_none()
    }

    fn random_node(&mut self, up: &[NodeNumber]) -> NodeNumber {
        up[self.random.next_below(up.len() as u64) as usize]
    }

    /// The operator's next command, and the index of the permission that it concerns.
    fn next_change(&mut self, now: Nanos) -> (String, usize) {
        if let Some(line) = SETUP.get(self.setup_steps_done) {
            return ((*line).to_owned(), 0);
        }
        if let Some(index) = self.permissions.len().checked_sub(1)
            && let permission = &mut self.permissions[index]
            && permission.granted_at.is_some()
            && permission.revoked_at.is_none()
        {
            permission.revoke_requested_at.get_or_insert(now);
            return (format!("role revoke-permission guest guest{index}"), index);
        }
        // Move on to a new permission, also if the outcome of the last grant is unknown.
        self.permissions.push(Permission::default());
        let index = self.permissions.len() - 1;
        (format!("role grant-permission guest readwrite guest{index}"), index)
    }

    /// Processes a command that has exited. Returns `None` for a command that was not started here,
    /// `Some(None)` for the operator's, and `Some` with the guest's write otherwise.
    pub fn on_exit(&mut self, id: u64, command: &Command, now: Nanos) -> Option<Option<Request>> {
        let next = now + self.random.next_below(2 * MEAN_PAUSE_MS) * MILLISECOND;
        let is_done = command.exit_code == Some(0);
        if let Some((_, index)) = self.operator.command.take_if(|(own, _)| *own == id) {
            self.operator.next_command_at = next;
            if self.setup_steps_done < SETUP.len() {
                let already_exists = command.stderr.contains("already exists")
                    || command.stderr.contains("authentication is already enabled");
                self.setup_steps_done += usize::from(is_done || already_exists);
            } else if is_done {
                let permission = &mut self.permissions[index];
                let ended = if permission.revoke_requested_at.is_some() {
                    &mut permission.revoked_at
                } else {
                    &mut permission.granted_at
                };
                *ended = Some(now);
            }
            return Some(None);
        }
        let (_, index) = self.guest.command.take_if(|(own, _)| *own == id)?;
        self.guest.next_command_at = next;
        self.check_result(index, command, now);
        let key = format!("guest{index}").into();
        let value = Bytes::from(command.started_at.to_string());
        Some(Some(Request::Write { guard: None, writes: vec![Write::Put { key, value }] }))
    }

    /// Checks the guest's result against the permissions that it had during the whole command.
    fn check_result(&mut self, index: usize, command: &Command, now: Nanos) {
        let permission = self.permissions[index];
        let before = |at: Option<Nanos>| at.is_some_and(|at| at < command.started_at);
        let begun = |at: Option<Nanos>| at.is_some_and(|at| at <= now);
        let had = before(permission.granted_at) && !begun(permission.revoke_requested_at);
        let lacked = permission.granted_at.is_some() && before(permission.revoked_at);
        let wrong = match command.exit_code {
            Some(0) if lacked => "wrote a key without the right to",
            Some(0) => return,
            _ if had && command.stderr.contains(PERMISSION_DENIED) => {
                "was refused what it had a right to"
            }
            _ => return,
        };
        let detail = format!("the guest {wrong}: {command:?}, {permission:?}");
        self.violations.push(Violation::new(Property::Permissions, detail));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violation_count(exit_code: i32, stderr: &str, started_at: Nanos) -> usize {
        let mut users = Users::new(1);
        let at = |at| Some(at);
        users.permissions = vec![Permission {
            granted_at: at(20),
            revoke_requested_at: at(50),
            revoked_at: at(60),
        }];
        let command = Command {
            exit_code: Some(exit_code),
            stderr: stderr.to_owned(),
            started_at,
            ..Command::default()
        };
        users.check_result(0, &command, started_at + 5);
        users.violations.len()
    }

    #[test]
    fn a_guest_has_a_permission_between_grant_and_revocation() {
        assert_eq!(
            [violation_count(0, "", 15), violation_count(0, "", 30), violation_count(0, "", 55)],
            [0, 0, 0]
        );
        assert_eq!(violation_count(0, "", 61), 1);
        let denied = |started| violation_count(1, "etcdserver: permission denied", started);
        assert_eq!([denied(15), denied(30), denied(48), denied(70)], [0, 1, 0, 0]);
        assert_eq!(violation_count(1, "etcdserver: request timed out", 30), 0);
    }
}
