//! Alarms: replicated records about members that need an operator (NOSPACE, CORRUPT). MNT-01.

use std::collections::BTreeSet;
use std::sync::Arc;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;

use crate::api::etcdserverpb::alarm_request::AlarmAction;
use crate::api::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use crate::backend::{Backend, Bucket, Contents};
use crate::error::Fatal;
use crate::sync::Mutex;

/// The raised alarms. Only `apply` changes them; the checks before a proposal read them.
pub struct Alarms {
    backend: Arc<Backend>,
    raised: Mutex<BTreeSet<(i32, u64)>>,
}

impl Alarms {
    pub fn open(backend: Arc<Backend>) -> Result<Alarms, Fatal> {
        let alarms = Alarms { backend, raised: Mutex::new(BTreeSet::new()) };
        alarms.reload()?;
        Ok(alarms)
    }

    /// Reads the alarms again, after a raft snapshot replaced the backend.
    pub fn reload(&self) -> Result<(), Fatal> {
        let mut raised = BTreeSet::new();
        for (key, _) in self.backend.all_entries(Bucket::Alarm)? {
            raised.insert(decode_alarm_key(&key)?);
        }
        *self.raised.lock() = raised;
        Ok(())
    }

    /// Applies an alarm command; returns the alarms that it raised, disarmed or listed.
    pub fn apply(&self, request: &AlarmRequest) -> Vec<AlarmMember> {
        let mut raised = self.raised.lock();
        let alarm = (request.alarm, request.member_id);
        match request.action() {
            AlarmAction::Get => list(&raised, request.alarm()),
            AlarmAction::Activate if request.alarm() == AlarmType::None => Vec::new(),
            AlarmAction::Activate => {
                raised.insert(alarm);
                self.backend.put(Bucket::Alarm, alarm_key(alarm), Bytes::new());
                vec![to_alarm_member(alarm)]
            }
            AlarmAction::Deactivate => {
                if !raised.remove(&alarm) {
                    return Vec::new();
                }
                self.backend.delete(Bucket::Alarm, alarm_key(alarm));
                vec![to_alarm_member(alarm)]
            }
        }
    }

    /// The raised alarms of one kind, or of all kinds for [`AlarmType::None`].
    pub fn list(&self, alarm: AlarmType) -> Vec<AlarmMember> {
        list(&self.raised.lock(), alarm)
    }

    /// Whether any member raised `alarm`.
    pub fn is_raised(&self, alarm: AlarmType) -> bool {
        self.raised.lock().iter().any(|(kind, _)| *kind == alarm as i32)
    }
}

fn list(raised: &BTreeSet<(i32, u64)>, alarm: AlarmType) -> Vec<AlarmMember> {
    raised
        .iter()
        .filter(|(kind, _)| alarm == AlarmType::None || *kind == alarm as i32)
        .map(|raised| to_alarm_member(*raised))
        .collect()
}

fn to_alarm_member((alarm, member_id): (i32, u64)) -> AlarmMember {
    AlarmMember { member_id, alarm }
}

/// The stored key of an alarm: its kind and its member.
pub(crate) fn alarm_key((alarm, member_id): (i32, u64)) -> Bytes {
    let mut key = Vec::with_capacity(12);
    key.extend_from_slice(&alarm.to_be_bytes());
    key.extend_from_slice(&member_id.to_be_bytes());
    key.into()
}

/// Decodes a stored key into the alarm's kind and member ID.
pub(crate) fn decode_alarm_key(key: &[u8]) -> Result<(i32, u64), Fatal> {
    let bytes: [u8; 12] =
        key.try_into().map_err(|_| Fatal::Backend(format!("alarm key {}", hex(key))))?;
    let (alarm, member) = bytes.split_at(4);
    let alarm = alarm.iter().fold(0, |number, byte| (number << 8) | i32::from(*byte));
    let member = member.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
    Ok((alarm, member))
}
