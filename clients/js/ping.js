// The message with which a client tests the WebSocket of a watch.

/**
 * For etcd, this is an ordinary request for progress. At an edge with one member, the runtime
 * recognises the exact text and answers `{"pong":REVISION}` without waking the store. The tabs
 * distinguish it from the requests of other clients.
 * One of three members answers it, and from then on sends `CONFIRMED` every second.
 */
export const PING = '{"progress_request":{\t\t}}';

/** Says that the member has just made a linearizable read. */
export const CONFIRMED = '{"confirmed":true}';

export const PROGRESS_REQUEST = '{"progress_request":{}}';
