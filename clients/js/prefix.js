// Adds a namespace's prefix to the keys in the client's requests, and removes it in answers.
import { decode, encode, encodeKeys, ZERO } from "./encoding.js";

export class Prefix {
  /** One character for each byte. @type {string} */
  #binary;
  /** The first key after the namespace. */
  #end;

  /** @param {import("./encoding.js").Data} own @param {Prefix} [outer] */
  constructor(own, outer) {
    if (encode(own) === "") throw new RangeError("the prefix of a namespace must not be empty");
    this.#binary = (outer ? outer.#binary : "") + atob(encode(own));
    this.#end = encodeKeys({ prefix: decode(btoa(this.#binary)) }).range_end;
  }

  /** An empty key stays empty, so that the store refuses it. @param {string} [key] */
  #add(key) {
    return key && btoa(this.#binary + atob(key));
  }

  /** @template {{ key: string, range_end?: string }} T @param {T} request @returns {T} */
  range(request) {
    const range_end = request.range_end === ZERO ? this.#end : this.#add(request.range_end);
    return { ...request, key: this.#add(request.key), range_end };
  }

  /** @param {string} path @param {any} request @returns {object} */
  request(path, request) {
    if (path !== "/v3/kv/txn") return "key" in request ? this.range(request) : request;
    /** @param {object} operation */
    const confine = (operation) => {
      const [[kind, inner]] = Object.entries(operation);
      return { [kind]: kind === "request_txn" ? this.request(path, inner) : this.range(inner) };
    };
    return {
      compare: request.compare?.map(this.range, this),
      success: request.success?.map(confine),
      failure: request.failure?.map(confine),
    };
  }

  /** Changes an answer or an event in place, and returns it. @param {any} answer */
  strip(answer) {
    for (const [name, value] of Object.entries(answer)) {
      if (name === "key") answer.key = btoa(atob(value).slice(this.#binary.length));
      else if (typeof value === "object" && value !== null) this.strip(value);
    }
    return answer;
  }
}
