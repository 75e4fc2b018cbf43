// TCP connections to a store that tests can break, controlled over HTTP from any runtime.
//
// POST /link makes a link. POST /link/PORT/STATE sets its state:
//
// | state | existing connections | new connections |
// |---|---|---|
// | open | are dropped | work |
// | refusing | are dropped | are dropped |
// | silent | pass nothing | pass nothing |
// | dead | pass nothing | work |
import { once } from "node:events";
import http from "node:http";
import net from "node:net";

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

export async function makeLink(store) {
  const pairs = new Set();
  let state = "open";
  const report = { sent: 0, confirmations: 0, watches: [] };
  const server = net.createServer({ noDelay: true }, (near) => {
    if (state === "refusing") return near.destroy();
    const far = net.connect({ port: store.port, host: store.hostname, noDelay: true });
    const drop = () => {
      pairs.delete(pair);
      near.destroy();
      far.destroy();
    };
    const pair = { passes: state !== "silent", drop };
    pairs.add(pair);
    near.on("data", (data) => {
      report.sent += data.length;
      const method = /^(GET|POST) \S*\/v3\/watch/.exec(data.toString("latin1", 0, 200))?.[1];
      if (method) report.watches.push(method);
      if (pair.passes) far.write(data);
    });
    far.on("data", (data) => {
      if (data.includes('"confirmed"')) report.confirmations += 1;
      if (pair.passes) near.write(data);
    });
    near.on("error", drop).on("close", drop);
    far.on("error", () => {}).on("close", () => pair.passes && near.end());
  });
  report.port = await listen(server);
  report.url = `http://127.0.0.1:${report.port}${store.pathname.replace(/\/$/, "")}`;
  const set = (next) => {
    state = next;
    for (const pair of pairs) {
      if (state === "open" || state === "refusing") pair.drop();
      else pair.passes = false;
    }
  };
  const close = () => {
    set("refusing");
    server.close();
  };
  return { report, set, close };
}

/** Starts the control for links to the store at `url`. It also serves an empty page. */
export async function startLinks(url) {
  const links = new Map();
  const server = http.createServer(async (request, response) => {
    const [, kind, port, state] = request.url.split("/");
    if (kind !== "link") return response.setHeader("content-type", "text/html").end();
    const link = port ? links.get(Number(port)) : await makeLink(new URL(url));
    links.set(link.report.port, link);
    if (state) link.set(state);
    response.end(JSON.stringify(link.report));
  });
  const control = `http://127.0.0.1:${await listen(server)}`;
  const close = () => {
    for (const link of links.values()) link.close();
    server.close().closeAllConnections();
  };
  return { control, close };
}
