// The errors of the client, and how the gateway's errors become them.

/** The status codes of gRPC, which etcd's errors have. */
export const Code = Object.freeze({
  Canceled: 1,
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  NotFound: 5,
  AlreadyExists: 6,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  Aborted: 10,
  OutOfRange: 11,
  Unimplemented: 12,
  Internal: 13,
  Unavailable: 14,
  DataLoss: 15,
  Unauthenticated: 16,
});

/** A failure of the store, or of the connection to it. */
export class EtcdError extends Error {
  /** @param {number} code @param {string} message @param {{ cause?: unknown }} [options] */
  constructor(code, message, options) {
    super(message, options);
    this.name = "EtcdError";
    /** One of the numbers in `Code`. */
    this.code = code;
    /** Whether the request was a write that may have happened, or may still happen. */
    this.outcomeUnknown = false;
  }
}

const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

/** The store no longer has the revision that a read or a watch needs. */
export class CompactedError extends EtcdError {
  /** @param {number} [compactRevision] */
  constructor(compactRevision) {
    super(Code.OutOfRange, COMPACTED);
    this.name = "CompactedError";
    /** The oldest revision that the store has. It reports this only to watches. */
    this.compactRevision = compactRevision;
  }
}

/** A lease, a lock or a leadership has ended, or may have ended. */
export class LostError extends EtcdError {
  /** @param {string} message @param {{ cause?: unknown }} [options] */
  constructor(message, options) {
    super(Code.Aborted, message, options);
    this.name = "LostError";
  }
}

/** The error for a store that has another cluster ID than before. */
export const replaced = () =>
  new EtcdError(Code.OutOfRange, "the store was replaced: list the keys again");

/** The request has not reached the store, but something else. Either the client's address or its
 * certificates are wrong, or a proxy has lost its route for a while. */
export class AddressError extends EtcdError {
  /** Set if the store has answered this client before, which shows that its settings are right. */
  mayPass = false;
}

/** One side has refused the other's certificate, or does not use TLS. */
class CertificateError extends AddressError {}

/** A response that is not from the routes of etcd's gateway. */
export class ForeignError extends AddressError {
  /** @param {number} code @param {string} message @param {number} status */
  constructor(code, message, status) {
    super(code, message);
    this.status = status;
  }
}

/** The error for a successful response of another service. @param {string} body */
export function notTheGateway(body) {
  const shown = body.trim().slice(0, 200) || "the answer is empty";
  return new ForeignError(Code.Unknown, `this is not etcd's gateway: ${shown}; check the URL`, 200);
}

/** For a write that has left the client. The reason of a caller's signal stays as it is.
 * @param {unknown} cause */
export function withUnknownOutcome(cause) {
  if (!(cause instanceof EtcdError) || cause instanceof LostError) return cause;
  const text = `${cause.message}; the outcome is unknown: the write may or may not have happened`;
  const error = new EtcdError(cause.code, text, { cause: cause.cause ?? cause });
  return Object.assign(error, { outcomeUnknown: true });
}

/** etcd 3.5 gives these failures of a member the code `Unknown`. */
const TRANSIENT = /^(context (deadline exceeded|canceled)|raft proposal dropped|raft: stopped)$/;
/** etcd gives this the code `Unknown` too, and Coracle `ResourceExhausted`. */
const OVERLOADED = "etcdserver: too many requests";
/** etcd's gateway is a gRPC client of its own member, and presents the member's certificate. */
const OWN_CERTIFICATE = /tls: .*certificate|x509: /;

/**
 * The error in a message of the gateway, if there is one. Streams nest it in `error`.
 * @param {any} message
 */
export function errorIn(message) {
  const error = typeof message?.error === "object" ? message.error : message;
  const code = error?.grpc_code ?? error?.code;
  // The JSON of other services has its own codes, such as the status, or 0 for a success.
  if (!Object.values(Code).includes(code) || typeof error.message !== "string") return undefined;
  if (TRANSIENT.test(error.message) && code === Code.Unknown) {
    return new EtcdError(Code.Unavailable, error.message);
  }
  if (error.message === OVERLOADED) return new EtcdError(Code.ResourceExhausted, OVERLOADED);
  if (OWN_CERTIFICATE.test(error.message) && code === Code.Unavailable) {
    const advice = "the gateway needs a server certificate that also has the usage clientAuth";
    return new EtcdError(code, `${error.message}; ${advice}`);
  }
  return error.message === COMPACTED ? new CompactedError() : new EtcdError(code, error.message);
}

/** @type {Record<number, number | undefined>} */
const CODE_OF_STATUS = {
  401: Code.Unauthenticated,
  403: Code.PermissionDenied,
  404: Code.NotFound,
  408: Code.Unavailable,
  413: Code.ResourceExhausted,
  429: Code.ResourceExhausted,
};

/**
 * The error for a response that has failed. A proxy may have sent it.
 * @param {number} status @param {string} body
 */
export function errorOfResponse(status, body) {
  try {
    const error = errorIn(JSON.parse(body));
    // The gateway of any gRPC service says this of a path that it lacks.
    if (error?.message === "Not Found") return new ForeignError(error.code, error.message, status);
    if (error) return error;
  } catch {
    // The body is not JSON, so the status decides.
  }
  if (body.startsWith("CommonName of client")) {
    const text =
      "with authentication enabled, the JSON gateway refuses a client certificate that has a " +
      "CommonName: use a certificate without one, and log in with the options user and password";
    return new EtcdError(Code.FailedPrecondition, text);
  }
  const code = CODE_OF_STATUS[status] ?? (status >= 500 ? Code.Unavailable : Code.Unknown);
  const text = `HTTP ${status}: ${body.trim().slice(0, 200)}`;
  // A failure of the store, a rate limit and a request that is too large occur at a right address.
  const isAtStore = code === Code.Unavailable || code === Code.ResourceExhausted;
  return isAtStore ? new EtcdError(code, text) : new ForeignError(code, text, status);
}

/** What to do about a failed handshake, by Node's code or OpenSSL's text.
 * @type {[RegExp, string][]} */
const TLS_ADVICE = [
  [
    /ALERT.(\w+.)?(CERTIFICATE|UNKNOWN.CA|HANDSHAKE.FAILURE|ACCESS.DENIED|DECRYPT.ERROR)/i,
    "the server refuses this client: pass cert and key of a valid client certificate from an " +
      "authority in the server's --trusted-ca-file",
  ],
  [/CERT_ALTNAME_INVALID/, "use an address that the server's certificate names"],
  [/CERT_HAS_EXPIRED|CERT_NOT_YET_VALID/, "renew the server's certificate, or correct the clock"],
  [
    /SELF_SIGNED_CERT|UNABLE_TO_(GET_ISSUER|VERIFY)|CERT_(SIGNATURE|UNTRUSTED)|INVALID_CA/,
    "pass the certificate of the server's authority as the option ca",
  ],
  [/INVALID_PURPOSE/, "the server's certificate needs the usage serverAuth"],
  [/WRONG.VERSION.NUMBER/i, "the server does not use TLS: begin the address with http://"],
];

/** Node's code for a failure, which `fetch` nests. @param {any} cause */
const systemCode = (cause) => String(cause?.cause?.code ?? cause?.code);

/** The error for a failed connection. @param {any} cause */
export function unavailable(cause) {
  if (cause instanceof EtcdError) return cause;
  const detail = cause?.cause?.message || cause?.message || cause;
  const advice = TLS_ADVICE.find(([known]) => known.test(`${systemCode(cause)} ${detail}`))?.[1];
  if (advice) {
    const reason = /SSL routines:\w*:([^:]+)/.exec(detail)?.[1] ?? detail;
    const text = `TLS has failed (${reason}); ${advice}`;
    return new CertificateError(Code.FailedPrecondition, text, { cause });
  }
  return new EtcdError(Code.Unavailable, `the connection failed: ${detail}`, { cause });
}

/** @param {unknown} error @param {number[]} codes */
export const hasCode = (error, ...codes) =>
  error instanceof EtcdError && codes.includes(error.code);

/** Whether a proxy or the store asks for fewer requests. A full quota has the same code and status.
 * @param {unknown} error */
const isRateLimit = (error) =>
  hasCode(error, Code.ResourceExhausted) &&
  /^HTTP 429:|too many requests|rate.?limit|^resource has been exhausted/i.test(Object(error).message);

/** Whether another attempt may succeed. A member that stops cancels its calls.
 * @param {unknown} error */
export const isTransient = (error) =>
  error instanceof AddressError
    ? error.mayPass
    : hasCode(error, Code.Unavailable, Code.DeadlineExceeded, Code.Canceled) || isRateLimit(error);

/** Whether a request has certainly not left, or was refused before it entered the log.
 * @param {EtcdError} error */
export const hadNoEffect = (error) =>
  error instanceof CertificateError ||
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/.test(systemCode(error.cause)) ||
  /^HTTP 429:|^etcdserver: (too many requests|no leader)$/.test(error.message) ||
  /^raft proposal dropped$|^other stores take the memory/.test(error.message);

/** Whether the store did nothing because the token is missing or too old. @param {unknown} error */
export const needsLogin = (error) =>
  hasCode(error, Code.Unauthenticated) ||
  (error instanceof EtcdError &&
    /invalid auth token|user name is empty|revision of auth store is old/.test(error.message));
