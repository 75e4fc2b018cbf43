// Reads the body of a response or a request in parts.
//
// With a compatibility date before 2026-03-03, workerd reports an unhandled rejection of its own
// whenever a pending `read()` fails, as it does when the request is aborted or the connection is
// lost. A native pipe has no such fault, so in workerd the reader sits behind one that always
// closes normally.
import { isWorkerd } from "./runtime.js";

/** @typedef {Pick<ReadableStreamDefaultReader<Uint8Array>, "read" | "cancel">} BodyReader */

const ignore = () => {};

/** @param {ReadableStream<Uint8Array>} body @returns {BodyReader} */
export function readerOf(body) {
  if (!isWorkerd) return body.getReader();
  /** @type {TransformStream<Uint8Array, Uint8Array>} */
  const { readable, writable } = new /** @type {any} */ (globalThis).IdentityTransformStream();
  const [reader, controller] = [readable.getReader(), new AbortController()];
  /** @type {{ error: unknown } | undefined} */
  let failure;
  let isReading = false;
  body
    .pipeTo(writable, { preventAbort: true, preventClose: true, signal: controller.signal })
    .catch((error) => {
      failure = { error };
    })
    .then(async () => await writable.close())
    .catch(ignore);
  return {
    async read() {
      isReading = true;
      const part = await reader.read();
      isReading = false;
      if (part.done && failure) throw failure.error;
      return part;
    },
    async cancel() {
      controller.abort();
      // Without a reader, the pipe would wait to pass on its last part.
      if (!isReading) await reader.cancel();
    },
  };
}
