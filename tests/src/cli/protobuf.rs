//! Decodes the output of `-w protobuf` to text, without the values that vary between runs.

use coracle_core::api::etcdserverpb::*;
use prost::Message;

/// The type of the printed message. For leases, etcdctl prints only the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Header,
    Put,
    Range,
    DeleteRange,
    Txn,
    MemberList,
    MemberAdd,
    MemberRemove,
    Alarm,
}

/// The decoded message in Rust's debug format; the ids and the term in its header are zeroed.
macro_rules! decoded {
    ($message:ident $bytes:ident $(by $key:ident)?) => {
        match $message::decode($bytes) {
            Ok(mut message) => {
                normalise_header(message.header.as_mut());
                // Members are listed in the order of their random ids.
                $(message.members.sort_by(|one, other| one.$key.cmp(&other.$key));)?
                format!("[{message:?}]")
            }
            Err(error) => format!("no {}: {error}", stringify!($message)),
        }
    };
}

impl Reply {
    /// Decodes the message in `bytes` and formats it as one line. The line starts with a bracket,
    /// so that `Masks` parses its ids as decimal.
    pub(super) fn decode_to_lines(self, bytes: &[u8]) -> Vec<String> {
        vec![match self {
            Reply::Header => match ResponseHeader::decode(bytes) {
                Ok(mut header) => {
                    normalise_header(Some(&mut header));
                    format!("[{header:?}]")
                }
                Err(error) => format!("no header: {error}"),
            },
            Reply::Put => decoded!(PutResponse bytes),
            Reply::Range => decoded!(RangeResponse bytes),
            Reply::DeleteRange => decoded!(DeleteRangeResponse bytes),
            Reply::Txn => decoded!(TxnResponse bytes),
            Reply::MemberList => decoded!(MemberListResponse bytes by name),
            Reply::MemberAdd => decoded!(MemberAddResponse bytes by name),
            Reply::MemberRemove => decoded!(MemberRemoveResponse bytes by name),
            Reply::Alarm => decoded!(AlarmResponse bytes),
        }]
    }
}

fn normalise_header(header: Option<&mut ResponseHeader>) {
    if let Some(header) = header {
        (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
    }
}
