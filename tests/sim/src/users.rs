//! Authentication: an operator grants and revokes permissions of the user `guest`, and the guest
//! uses them.
//!
//! Each permission is for a different key. If the result of a command is unknown, only the checks
//! of that key are affected.

use bytes::Bytes;
use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use crate::check::{Request, Write};
use crate::commands::{Command, Commands, Line};
use crate::laboratory::Laboratory;
use crate::violation::{Property, Violation};

/// The flag of all commands except the guest's.
pub const ROOT: &str = "--user root:root";
const GUEST: &str = "--user guest:guest";
/// The commands that enable authentication, in this order.
const SET_UP: [&str; 6] = [
    "user add root:root",
    "user grant-role root root",
    "role add guest",
    "user add guest:guest",
    "user grant-role guest guest",
    "auth enable",
];
/// The error for a missing permission.
const REFUSAL: &str = "permission denied";
/// The mean pause between two commands, in milliseconds.
const PAUSE: u64 = 300;

pub struct Users {
    random: SplitMix64,
    /// How many commands of [`SET_UP`] have succeeded.
    done: usize,
    operator: Actor,
    guest: Actor,
    rights: Vec<Right>,
    pub violations: Vec<Violation>,
}

#[derive(Default)]
struct Actor {
    /// The running command, and the position of the permission that it concerns.
    command: Option<(u64, usize)>,
    next: Nanos,
}

/// The permission to write one key: it is granted once and revoked once.
#[derive(Clone, Copy, Debug, Default)]
struct Right {
    /// When the grant was confirmed. If the grant fails, the operator grants the next permission
    /// instead.
    has: Option<Nanos>,
    /// When the operator first requested to revoke it.
    taken: Option<Nanos>,
    /// When the revocation was confirmed.
    lacks: Option<Nanos>,
}

impl Users {
    pub fn new(seed: u64) -> Users {
        Users {
            random: SplitMix64(seed ^ 0x05e5),
            done: 0,
            operator: Actor::default(),
            guest: Actor::default(),
            rights: Vec::new(),
            violations: Vec::new(),
        }
    }

    /// Starts the next commands on running nodes.
    pub fn tend(&mut self, lab: &mut Laboratory, commands: &mut Commands, up: &[NodeNumber]) {
        let now = lab.conductor.now();
        if up.is_empty() {
            return;
        }
        if self.operator.command.is_none() && self.operator.next <= now {
            let (line, place) = self.next_change(now);
            let id = commands.begin(lab, self.node(up), Line::new(line));
            self.operator.command = Some((id, place));
        }
        if self.guest.command.is_none() && self.guest.next <= now && !self.rights.is_empty() {
            let newest = self.rights.len() - 1;
            let place = newest.saturating_sub(self.random.below(2) as usize);
            let line = format!("put guest{place} {now} --prev-kv -w protobuf {GUEST}");
            let id = commands.begin(lab, self.node(up), Line::new(line));
            self.guest.command = Some((id, place));
        }
    }

    /// Whether no command is running.
    pub fn is_idle(&self) -> bool {
        self.operator.command.is_none() && self.guest.command.is_none()
    }

    fn node(&mut self, up: &[NodeNumber]) -> NodeNumber {
        up[self.random.below(up.len() as u64) as usize]
    }

    /// The operator's next command, and the position of the permission that it concerns.
    fn next_change(&mut self, now: Nanos) -> (String, usize) {
        if let Some(line) = SET_UP.get(self.done) {
            return ((*line).to_owned(), 0);
        }
        if let Some(place) = self.rights.len().checked_sub(1)
            && let right = &mut self.rights[place]
            && right.has.is_some()
            && right.lacks.is_none()
        {
            right.taken.get_or_insert(now);
            return (format!("role revoke-permission guest guest{place}"), place);
        }
        // Also if it is unknown whether the last permission was granted.
        self.rights.push(Right::default());
        let place = self.rights.len() - 1;
        (format!("role grant-permission guest readwrite guest{place}"), place)
    }

    /// Processes a command that has ended. Returns `None` for a command that was not started here,
    /// `Some(None)` for the operator's, and `Some` with the guest's write otherwise.
    pub fn ended(&mut self, id: u64, command: &Command, now: Nanos) -> Option<Option<Request>> {
        let next = now + self.random.below(2 * PAUSE) * MILLISECOND;
        let is_done = command.exit == Some(0);
        if let Some((_, place)) = self.operator.command.take_if(|(own, _)| *own == id) {
            self.operator.next = next;
            if self.done < SET_UP.len() {
                let is_there = command.complaint.contains("already exists")
                    || command.complaint.contains("authentication is already enabled");
                self.done += usize::from(is_done || is_there);
            } else if is_done {
                let right = &mut self.rights[place];
                let ended = if right.taken.is_some() { &mut right.lacks } else { &mut right.has };
                *ended = Some(now);
            }
            return Some(None);
        }
        let (_, place) = self.guest.command.take_if(|(own, _)| *own == id)?;
        self.guest.next = next;
        self.judge(place, command, now);
        let key = format!("guest{place}").into();
        let value = Bytes::from(command.started.to_string());
        Some(Some(Request::Write { guard: None, writes: vec![Write::Put { key, value }] }))
    }

    /// Checks the guest's result against the permissions that it had during the whole command.
    fn judge(&mut self, place: usize, command: &Command, now: Nanos) {
        let right = self.rights[place];
        let before = |at: Option<Nanos>| at.is_some_and(|at| at < command.started);
        let begun = |at: Option<Nanos>| at.is_some_and(|at| at <= now);
        let had = before(right.has) && !begun(right.taken);
        let lacked = right.has.is_some() && before(right.lacks);
        let wrong = match command.exit {
            Some(0) if lacked => "wrote a key without the right to",
            Some(0) => return,
            _ if had && command.complaint.contains(REFUSAL) => "was refused what it had a right to",
            _ => return,
        };
        let detail = format!("the guest {wrong}: {command:?}, {right:?}");
        self.violations.push(Violation::new(Property::Rights, detail));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(exit: i32, complaint: &str, started: Nanos) -> usize {
        let mut users = Users::new(1);
        let at = |at| Some(at);
        users.rights = vec![Right { has: at(20), taken: at(50), lacks: at(60) }];
        let command = Command {
            exit: Some(exit),
            complaint: complaint.to_owned(),
            started,
            ..Command::default()
        };
        users.judge(0, &command, started + 5);
        users.violations.len()
    }

    #[test]
    fn a_guest_has_a_permission_between_grant_and_revocation() {
        assert_eq!([judged(0, "", 15), judged(0, "", 30), judged(0, "", 55)], [0, 0, 0]);
        assert_eq!(judged(0, "", 61), 1);
        let refused = |started| judged(1, "etcdserver: permission denied", started);
        assert_eq!([refused(15), refused(30), refused(48), refused(70)], [0, 1, 0, 0]);
        assert_eq!(judged(1, "etcdserver: request timed out", 30), 0);
    }
}
