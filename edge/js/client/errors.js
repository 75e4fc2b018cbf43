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

/**
 * The error in a message of the gateway, if there is one. Streams nest it in `error`.
 * @param {any} message
 */
export function errorIn(message) {
  const error = typeof message?.error === "object" ? message.error : message;
  const code = error?.grpc_code ?? error?.code;
  if (typeof code !== "number") return undefined;
  return error.message === COMPACTED ? new CompactedError() : new EtcdError(code, error.message);
}

/** @type {Record<number, number | undefined>} */
const CODE_OF_STATUS = {
  401: Code.Unauthenticated,
  403: Code.PermissionDenied,
  404: Code.NotFound,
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
    if (error) return error;
  } catch {
    // The body is not JSON, so the status decides.
  }
  const code = CODE_OF_STATUS[status] ?? (status >= 500 ? Code.Unavailable : Code.Unknown);
  return new EtcdError(code, `HTTP ${status}: ${body.trim().slice(0, 200)}`);
}

/** The error for a failed connection. @param {any} cause */
export function unavailable(cause) {
  if (cause instanceof EtcdError) return cause;
  const detail = cause?.cause?.message || cause?.message || cause;
  return new EtcdError(Code.Unavailable, `the connection failed: ${detail}`, { cause });
}

/** @param {unknown} error @param {number[]} codes */
export const hasCode = (error, ...codes) =>
  error instanceof EtcdError && codes.includes(error.code);

/** Whether another attempt may succeed. A member that stops cancels its calls.
 * @param {unknown} error */
export const isTransient = (error) =>
  hasCode(error, Code.Unavailable, Code.DeadlineExceeded, Code.Canceled);

/** Whether the store did nothing because the token is missing or too old. @param {unknown} error */
export const needsLogin = (error) =>
  hasCode(error, Code.Unauthenticated) ||
  (error instanceof EtcdError &&
    /invalid auth token|user name is empty|revision of auth store is old/.test(error.message));
