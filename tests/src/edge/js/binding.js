// Lets tests use a store that has no secret. Such a store serves only a Worker's own requests.

/** Copies a client's request as the Worker's own, unless the store has a secret.
 * @param {Request} request @param {{ CORACLE_SECRET?: string }} env */
export function asBinding(request, env) {
  if (env.CORACLE_SECRET !== undefined) return request;
  const { url, method, body, signal } = request;
  const headers = new Headers(request.headers);
  headers.delete("host");
  return new Request(url, { method, headers, body, signal });
}
