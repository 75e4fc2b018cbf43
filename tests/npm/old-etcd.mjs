// etcd 3.5.0 to 3.5.6 can panic if a client disconnects during a read-only transaction, as an
// aborted `lock` does. The tests' etcd is 3.5.1.
import { once } from "node:events";
import net from "node:net";

/** A TCP proxy that hides disconnects: its connections to the store stay open until `close`. */
async function startProxy({ hostname, port }) {
  const sockets = new Set();
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ host: hostname, port, noDelay: true });
    for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
    near.pipe(far, { end: false });
    far.on("data", (data) => near.write(data)).on("close", () => near.end());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const close = () => {
    for (const socket of sockets) socket.destroy();
    server.close();
  };
  return { url: `http://127.0.0.1:${server.address().port}`, close };
}

/** The URL that tests should use: a proxy's for these versions, and otherwise the store's own. */
export async function protectOldEtcd(url) {
  const version = await (await fetch(`${url}/version`)).text();
  const canPanic = /"etcdserver":"3\.5\.[0-6]"/.test(version);
  return canPanic ? startProxy(new URL(url)) : { url, close() {} };
}
