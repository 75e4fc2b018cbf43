//! Errors returned to clients. One table lists each with its gRPC code and etcd's exact message.
//!
//! Clients recognise errors *by their message* (Go's `rpctypes`), so the messages are part of the
//! contract (etcd: `api/v3rpc/rpctypes/error.go`). An [`Error`] is a *response*, not a fatal error:
//! if `apply` returns one, it does so on every member.

macro_rules! codes {
    ($($code:ident = $number:literal,)*) => {
        /// gRPC status codes, by their numbers on the wire.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u32)]
        pub enum Code {
            $($code = $number,)*
        }

        impl Code {
            /// The code's name as it appears in gRPC error messages.
            pub fn name(self) -> &'static str {
                match self {
                    $(Code::$code => stringify!($code),)*
                }
            }
        }
    };
}

codes! {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

macro_rules! errors {
    ($($name:ident $code:ident $message:literal;)*) => {
        /// An error returned to a client. The variants from the table have etcd's code and message;
        /// [`Error::Other`] carries its own, for errors that are not in etcd's table.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Error {
            $($name,)*
            Other(Code, String),
        }

        impl Error {
            /// The gRPC status code.
            pub fn code(&self) -> Code {
                match self {
                    $(Error::$name => Code::$code,)*
                    Error::Other(code, _) => *code,
                }
            }

            /// The gRPC status message, which clients match on.
            pub fn message(&self) -> &str {
                match self {
                    $(Error::$name => $message,)*
                    Error::Other(_, message) => message,
                }
            }

            /// The error that a peer sent as `code` and `message`.
            pub fn from_wire(code: u32, message: String) -> Error {
                match message.as_str() {
                    $($message => Error::$name,)*
                    _ => Error::Other(Code::from_number(code), message),
                }
            }
        }
    };
}

errors! {
    EmptyKey InvalidArgument "etcdserver: key is not provided";
    KeyNotFound InvalidArgument "etcdserver: key not found";
    ValueProvided InvalidArgument "etcdserver: value is provided";
    LeaseProvided InvalidArgument "etcdserver: lease is provided";
    TooManyOps InvalidArgument "etcdserver: too many operations in txn request";
    DuplicateKey InvalidArgument "etcdserver: duplicate key given in txn request";
    InvalidClientAPIVersion InvalidArgument "etcdserver: invalid client api version";
    InvalidSortOption InvalidArgument "etcdserver: invalid sort option";
    Compacted OutOfRange "etcdserver: mvcc: required revision has been compacted";
    FutureRev OutOfRange "etcdserver: mvcc: required revision is a future revision";
    NoSpace ResourceExhausted "etcdserver: mvcc: database space exceeded";
    LeaseNotFound NotFound "etcdserver: requested lease not found";
    LeaseExist FailedPrecondition "etcdserver: lease already exists";
    LeaseTTLTooLarge OutOfRange "etcdserver: too large lease TTL";
    WatchCanceled Canceled "etcdserver: watch canceled";
    MemberExist FailedPrecondition "etcdserver: member ID already exist";
    PeerURLExist FailedPrecondition "etcdserver: Peer URLs already exists";
    MemberNotEnoughStarted FailedPrecondition "etcdserver: re-configuration failed due to not enough started members";
    MemberBadURLs InvalidArgument "etcdserver: given member URLs are invalid";
    MemberNotFound NotFound "etcdserver: member not found";
    MemberNotLearner FailedPrecondition "etcdserver: can only promote a learner member";
    LearnerNotReady FailedPrecondition "etcdserver: can only promote a learner member which is in sync with leader";
    TooManyLearners FailedPrecondition "etcdserver: too many learner members in cluster";
    ClusterIDMismatch FailedPrecondition "etcdserver: cluster ID mismatch";
    RequestTooLarge InvalidArgument "etcdserver: request is too large";
    RequestTooManyRequests ResourceExhausted "etcdserver: too many requests";
    RootUserNotExist FailedPrecondition "etcdserver: root user does not exist";
    RootRoleNotExist FailedPrecondition "etcdserver: root user does not have root role";
    UserAlreadyExist FailedPrecondition "etcdserver: user name already exists";
    UserEmpty InvalidArgument "etcdserver: user name is empty";
    UserNotFound FailedPrecondition "etcdserver: user name not found";
    RoleAlreadyExist FailedPrecondition "etcdserver: role name already exists";
    RoleNotFound FailedPrecondition "etcdserver: role name not found";
    RoleEmpty InvalidArgument "etcdserver: role name is empty";
    AuthFailed InvalidArgument "etcdserver: authentication failed, invalid user ID or password";
    PermissionNotGiven InvalidArgument "etcdserver: permission not given";
    PermissionDenied PermissionDenied "etcdserver: permission denied";
    RoleNotGranted FailedPrecondition "etcdserver: role is not granted to the user";
    PermissionNotGranted FailedPrecondition "etcdserver: permission is not granted to the role";
    AuthNotEnabled FailedPrecondition "etcdserver: authentication is not enabled";
    InvalidAuthToken Unauthenticated "etcdserver: invalid auth token";
    InvalidAuthMgmt InvalidArgument "etcdserver: invalid auth management";
    AuthOldRevision InvalidArgument "etcdserver: revision of auth store is old";
    NoLeader Unavailable "etcdserver: no leader";
    NotLeader FailedPrecondition "etcdserver: not leader";
    LeaderChanged Unavailable "etcdserver: leader changed";
    NotCapable FailedPrecondition "etcdserver: not capable";
    Stopped Unavailable "etcdserver: server stopped";
    Timeout Unavailable "etcdserver: request timed out";
    TimeoutDueToLeaderFail Unavailable "etcdserver: request timed out, possibly due to previous leader failure";
    TimeoutDueToConnectionLost Unavailable "etcdserver: request timed out, possibly due to connection lost";
    TimeoutWaitAppliedIndex Unavailable "etcdserver: request timed out, waiting for the applied index took too long";
    Unhealthy Unavailable "etcdserver: unhealthy cluster";
    Corrupt DataLoss "etcdserver: corrupt cluster";
    NotSupportedForLearner FailedPrecondition "etcdserver: rpc not supported for learner";
    BadLeaderTransferee FailedPrecondition "etcdserver: bad leader transferee";
    WrongDowngradeVersionFormat InvalidArgument "etcdserver: wrong downgrade target version format";
    InvalidDowngradeTargetVersion InvalidArgument "etcdserver: invalid downgrade target version";
    ClusterVersionUnavailable FailedPrecondition "etcdserver: cluster version not found during downgrade";
    DowngradeInProcess FailedPrecondition "etcdserver: cluster has a downgrade job in progress";
    NoInflightDowngrade FailedPrecondition "etcdserver: no inflight downgrade job";
    Canceled Canceled "etcdserver: request canceled";
    DeadlineExceeded DeadlineExceeded "etcdserver: context deadline exceeded";
    TimeoutLeaderTransfer Unknown "etcdserver: request timed out, leader transfer took too long";
}

impl Code {
    /// The code with this number; `Unknown` if there is none.
    pub fn from_number(number: u32) -> Code {
        match number {
            1 => Code::Canceled,
            3 => Code::InvalidArgument,
            4 => Code::DeadlineExceeded,
            5 => Code::NotFound,
            7 => Code::PermissionDenied,
            8 => Code::ResourceExhausted,
            9 => Code::FailedPrecondition,
            11 => Code::OutOfRange,
            12 => Code::Unimplemented,
            13 => Code::Internal,
            14 => Code::Unavailable,
            15 => Code::DataLoss,
            16 => Code::Unauthenticated,
            _ => Code::Unknown,
        }
    }
}

impl Error {
    /// The error that cancels a watcher whose next response would need too much memory.
    pub fn revision_too_large(revision: i64) -> Error {
        let text = format!(
            "etcdserver: the events of revision {revision} need more memory than this server has; \
             read the keys again, and watch from there"
        );
        Error::Other(Code::ResourceExhausted, text)
    }

    /// The error for a response that was aborted because its client reads too slowly, to free
    /// memory or disk space.
    pub fn client_too_slow() -> Error {
        let text = "etcdserver: the response was ended because the client read it too slowly, and \
                    the server needs its memory or disk space; try again";
        Error::Other(Code::ResourceExhausted, text.to_owned())
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.message())
    }
}

impl std::error::Error for Error {}

/// The authentication or authorization error with this `message`, if there is one. Matches by
/// message, because the lock and election services change an error's code.
pub fn from_auth_message(message: &str) -> Option<Error> {
    use Error::{AuthFailed, AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty};
    let all = [AuthFailed, AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty];
    all.into_iter().find(|error| error.message() == message)
}
