//! Random command lines, built from the operations of [`crate::conformance::generate`].
//!
//! Operations without an equivalent command line (a key with a NUL byte, a nested transaction) are
//! skipped. A lease with a server-assigned id is referred to by a placeholder, numbered in the
//! order of the grants.

use coracle_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use coracle_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use coracle_core::api::etcdserverpb::request_op::Request as OpRequest;
use coracle_core::api::etcdserverpb::*;

use super::{Capture, Line, Reply};
use crate::conformance::auth::AuthCall;
use crate::conformance::generate::Generator;
use crate::conformance::leases::FIRST_ALIAS;
use crate::conformance::model::Model;
use crate::conformance::operation::{Operation, Outcome};
use crate::conformance::ranges::prefix_end;
use crate::conformance::rng::Rng;

const FORMATS: [&str; 4] = ["simple", "fields", "json", "protobuf"];
/// The formats that are compared as text, for commands without a protobuf reply.
const READABLE_FORMATS: [&str; 3] = ["simple", "fields", "json"];

/// An upper bound on the number of leases that a sequence grants.
const MAX_LEASES: i64 = 1_000_000;

/// The maximum length of an argument, in bytes.
const MAX_ARGUMENT_BYTES: usize = 8 * 1024;

/// Generates `count` lines from `seed`.
pub fn lines(seed: u64, count: usize) -> Vec<Line> {
    let mut line_builder = LineBuilder::new(!seed);
    let mut generator = Generator::new(seed);
    let mut model = Model::new();
    let mut lines = Vec::with_capacity(count);
    while lines.len() < count {
        if let Some((line, operation)) = line_builder.line(generator.next(&model)) {
            observe(&mut model, &operation);
            lines.push(line);
        }
    }
    lines
}

/// Updates the model with the operation's likely effect. The model is only used to choose sensible
/// operations, so it may be wrong.
fn observe(model: &mut Model, operation: &Operation) {
    let writes =
        matches!(operation, Operation::Put(_) | Operation::DeleteRange(_) | Operation::Txn(_));
    let revision = model.revision + i64::from(writes);
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
    model.observe(operation, &mut Outcome::Put(PutResponse { header, prev_kv: None }));
}

/// Turns operations into command lines.
pub(crate) struct LineBuilder {
    rng: Rng,
}

impl LineBuilder {
    /// Creates a builder seeded with `seed`.
    pub(crate) fn new(seed: u64) -> LineBuilder {
        LineBuilder { rng: Rng::new(seed) }
    }

    /// The command line for `operation`, and the operation that this line actually performs. `None`
    /// if there is no such line.
    pub(crate) fn line(&mut self, operation: Operation) -> Option<(Line, Operation)> {
        let format = *self.rng.pick(&FORMATS);
        let mut line = match &operation {
            Operation::Range(request) => self.range(request)?,
            Operation::Put(request) => put(request)?,
            Operation::DeleteRange(request) => delete(request)?,
            Operation::Txn(request) => txn(request)?,
            Operation::Compact(request) if request.revision >= 0 => {
                let physical = if request.physical { " --physical" } else { "" };
                Line::new(&format!("compaction {}{physical}", request.revision))
            }
            Operation::LeaseGrant(request) if request.ttl >= 600 => return Some(grant(*request)),
            Operation::LeaseRevoke(request) => {
                Line::new(&format!("lease revoke {}", lease(request.id)))
            }
            Operation::LeaseTimeToLive(request) => {
                let keys = if request.keys { " --keys" } else { "" };
                let id = lease(request.id);
                let line = Line::new(&format!("lease timetolive {id}{keys}"));
                Line { reply: Some(Reply::Header), ..line }
            }
            Operation::LeaseKeepAlive(request) => {
                let line = format!("lease keep-alive --once {}", lease(request.id));
                Line { reply: Some(Reply::Header), ..Line::new(&line) }
            }
            Operation::Status => Line::new("endpoint status"),
            Operation::MemberList(_) => {
                Line { reply: Some(Reply::MemberList), ..Line::new("member list") }
            }
            Operation::MemberRemove(request) => {
                Line::new(&format!("member remove {:x}", request.id))
            }
            _ => return None,
        };
        line.args.extend(Line::new(&format!("-w {format}")).args);
        Some((line, operation))
    }

    /// The command line that sends `call` as the user `caller`, with a correct or wrong password.
    /// `None` if the call has no command-line equivalent.
    pub(crate) fn auth_line(&mut self, caller: &str, call: &AuthCall) -> Option<Line> {
        let mut line = match call {
            AuthCall::Range(request) => self.range(request)?,
            AuthCall::Put(request) if request.lease == 0 => put(request)?,
            AuthCall::DeleteRange(request) => delete(request)?,
            call => auth_command(call)?,
        };
        let formats = if line.reply.is_some() { &FORMATS[..] } else { &READABLE_FORMATS };
        line.args.extend(Line::new(&format!("-w {}", self.rng.pick(formats))).args);
        match caller {
            "" => {}
            // A command line can contain a password but no token.
            "nonsense" => return None,
            user => {
                let password = ["one", "two", ""][self.rng.weighted(&[80, 15, 5])];
                line.args.push(format!("--user={user}:{password}").into_bytes());
            }
        }
        Some(line)
    }

    fn range(&mut self, request: &RangeRequest) -> Option<Line> {
        let mut line = range_command("get", &request.key, &request.range_end)?;
        let mut flag = |text: String| line.args.push(text.into_bytes());
        if request.revision > 0 {
            flag(format!("--rev={}", request.revision));
        }
        if request.limit > 0 {
            flag(format!("--limit={}", request.limit));
        }
        if request.serializable {
            flag("--consistency=s".to_owned());
        }
        if request.keys_only {
            flag("--keys-only".to_owned());
        }
        if request.count_only && !request.keys_only {
            flag("--count-only".to_owned());
        }
        let order = SortOrder::try_from(request.sort_order).ok()?;
        let target = SortTarget::try_from(request.sort_target).ok()?;
        // etcdctl 3.5 cannot filter by revision. Without an order, etcd applies the limit before it
        // sorts, and the order of equal elements is undefined.
        if order != SortOrder::None && target == SortTarget::Key {
            flag(format!("--order={}", order.as_str_name()));
        }
        if self.rng.percent(20) {
            flag("--hex".to_owned());
        }
        Some(Line { reply: Some(Reply::Range), ..line })
    }
}

/// The `lease grant` line. The server chooses the id, which is parsed from the output in the simple
/// format.
fn grant(request: LeaseGrantRequest) -> (Line, Operation) {
    let line = Line::new(&format!("lease grant {}", request.ttl));
    let operation = Operation::LeaseGrant(LeaseGrantRequest { id: 0, ..request });
    (Line { captures: Some(Capture::Lease), ..line }, operation)
}

/// The lease's placeholder if the server chose its id, otherwise the id.
fn lease(id: i64) -> String {
    match id.checked_sub(FIRST_ALIAS) {
        Some(index @ 0..MAX_LEASES) => format!("<lease{}>", index + 1),
        _ => format!("{:x}", id.unsigned_abs()),
    }
}

/// The commands for users and roles. Lines with empty names are left out, because etcdctl would
/// prompt for them.
fn auth_command(call: &AuthCall) -> Option<Line> {
    let (command, names) = match call {
        AuthCall::UserGet(request) => ("user get", vec![&request.name]),
        AuthCall::UserList => ("user list", vec![]),
        AuthCall::UserDelete(request) => ("user delete", vec![&request.name]),
        AuthCall::GrantRole(request) => ("user grant-role", vec![&request.user, &request.role]),
        AuthCall::RevokeRole(request) => ("user revoke-role", vec![&request.name, &request.role]),
        AuthCall::RoleAdd(request) => ("role add", vec![&request.name]),
        AuthCall::RoleGet(request) => ("role get", vec![&request.role]),
        AuthCall::RoleList => ("role list", vec![]),
        AuthCall::RoleDelete(request) => ("role delete", vec![&request.role]),
        AuthCall::UserAdd(request) if !request.password.is_empty() => {
            let name = format!("user add {}:{}", request.name, request.password);
            return (!request.name.is_empty()).then(|| Line::new(&name));
        }
        AuthCall::GrantPermission(request) => {
            let permission = request.perm.as_ref()?;
            let kind = ["read", "write", "readwrite"][permission.perm_type as usize];
            return with_key_range(
                &format!("role grant-permission {} {kind}", request.name),
                &permission.key,
                &permission.range_end,
            );
        }
        AuthCall::RevokePermission(request) => {
            let command = format!("role revoke-permission {}", request.role);
            return with_key_range(&command, &request.key, &request.range_end);
        }
        _ => return None,
    };
    let mut line = Line::new(command);
    line.args.extend(names.iter().map(|name| name.as_bytes().to_vec()));
    names.iter().all(|name| !name.is_empty()).then_some(line)
}

fn with_key_range(command: &str, key: &[u8], range_end: &[u8]) -> Option<Line> {
    let mut line = Line::new(command);
    line.args.push(to_argument(key)?);
    match range_end {
        [] => {}
        [0] => line.args.push(b"--from-key".to_vec()),
        _ if key.is_empty() => return None,
        end => line.args.push(to_argument(end)?),
    }
    Some(line)
}

fn put(request: &PutRequest) -> Option<Line> {
    let mut line = Line::new("put");
    line.args.push(to_argument(&request.key)?);
    if !request.ignore_value || !request.value.is_empty() {
        line.args.push(to_argument(&request.value)?);
    }
    let mut flag = |text: String| line.args.push(text.into_bytes());
    if request.lease != 0 {
        flag(format!("--lease={}", lease(request.lease)));
    }
    for (name, on) in [
        ("--prev-kv", request.prev_kv),
        ("--ignore-value", request.ignore_value),
        ("--ignore-lease", request.ignore_lease),
    ] {
        if on {
            flag(name.to_owned());
        }
    }
    Some(Line { reply: Some(Reply::Put), ..line })
}

fn txn(request: &TxnRequest) -> Option<Line> {
    let mut input = String::new();
    for compare in &request.compare {
        input += &compare_line(compare)?;
        input.push('\n');
    }
    for operations in [&request.success, &request.failure] {
        input.push('\n');
        for operation in operations {
            input += &operation_line(operation)?;
            input.push('\n');
        }
    }
    input.push('\n');
    Some(Line { input: input.into_bytes(), reply: Some(Reply::Txn), ..Line::new("txn") })
}

fn compare_line(compare: &Compare) -> Option<String> {
    if !compare.range_end.is_empty() {
        return None;
    }
    let key = unquoted(&compare.key)?;
    let sign = match CompareResult::try_from(compare.result).ok()? {
        CompareResult::Equal => "=",
        CompareResult::Greater => ">",
        CompareResult::Less => "<",
        CompareResult::NotEqual => "!=",
    };
    let (name, value) = match (CompareTarget::try_from(compare.target).ok()?, &compare.target_union)
    {
        (CompareTarget::Version, Some(TargetUnion::Version(n))) => ("version", n.to_string()),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(n))) => ("create", n.to_string()),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(n))) => ("mod", n.to_string()),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => {
            ("value", unquoted(value)?.to_owned())
        }
        // Lease placeholders are substituted only in arguments, not in the standard input of `txn`.
        _ => return None,
    };
    Some(format!("{name}(\"{key}\") {sign} \"{value}\""))
}

fn operation_line(operation: &RequestOp) -> Option<String> {
    Some(match operation.request.as_ref()? {
        OpRequest::RequestPut(put) if put.lease == 0 => {
            let value = if put.value.is_empty() { "\"\"" } else { unquoted(&put.value)? };
            let prev_kv = if put.prev_kv { " --prev-kv" } else { "" };
            if put.ignore_value || put.ignore_lease {
                return None;
            }
            format!("put {} {value}{prev_kv}", unquoted(&put.key)?)
        }
        OpRequest::RequestRange(range) if range.range_end.is_empty() => {
            format!("get {}", unquoted(&range.key)?)
        }
        OpRequest::RequestDeleteRange(delete) if delete.range_end.is_empty() => {
            format!("del {}", unquoted(&delete.key)?)
        }
        _ => return None,
    })
}

fn delete(request: &DeleteRangeRequest) -> Option<Line> {
    let mut line = range_command("del", &request.key, &request.range_end)?;
    if request.prev_kv {
        line.args.push(b"--prev-kv".to_vec());
    }
    Some(Line { reply: Some(Reply::DeleteRange), ..line })
}

/// A command with a key and the flags for its range.
fn range_command(command: &str, key: &[u8], range_end: &[u8]) -> Option<Line> {
    let mut line = Line::new(command);
    match (key, range_end) {
        ([0], [0]) => line.args.extend([Vec::new(), b"--prefix".to_vec()]),
        (key, [0]) => line.args.extend([to_argument(key)?, b"--from-key".to_vec()]),
        (key, []) => line.args.push(to_argument(key)?),
        (key, end) if prefix_end(key) == end => {
            line.args.extend([to_argument(key)?, b"--prefix".to_vec()]);
        }
        (key, end) => line.args.extend([to_argument(key)?, to_argument(end)?]),
    }
    Some(line)
}

/// Returns `bytes` if they can be passed as a command-line argument.
fn to_argument(bytes: &[u8]) -> Option<Vec<u8>> {
    let fits = !bytes.contains(&0) && !bytes.starts_with(b"-") && bytes.len() <= MAX_ARGUMENT_BYTES;
    fits.then(|| bytes.to_vec())
}

/// Returns `bytes` as a string if they need no quoting in the standard input of `txn`.
fn unquoted(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    let unquoted = |c: char| c.is_ascii_alphanumeric() || c == '/';
    (!text.is_empty() && text.chars().all(unquoted)).then_some(text)
}
