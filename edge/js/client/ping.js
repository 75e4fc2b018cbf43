// The message with which a client tests the WebSocket of a watch.

/**
 * For etcd, this is an ordinary request for progress. At an edge with one member, the runtime
 * recognises the exact text and answers `{"pong":REVISION}` without waking the store. The tabs
 * distinguish it from the requests of other clients.
 */
export const PING = '{"progress_request":{\t\t}}';
