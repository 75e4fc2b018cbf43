// Debian's WebKitGTK on a virtual screen, driven over WebDriver. It has the calls of `firefox.mjs`.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { Tab } from "./firefox.mjs";
import { DEADLINE_MS, until } from "./harness.mjs";

export async function webkit(t) {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address();
  await once(probe.close(), "close");
  const env = { ...process.env, WEBKIT_DISABLE_COMPOSITING_MODE: "1" };
  const given = ["-a", "WebKitWebDriver", `--port=${port}`];
  const driver = spawn("xvfb-run", given, { env, detached: true, stdio: "ignore" });
  t.after(() => process.kill(-driver.pid));
  const base = `http://127.0.0.1:${port}`;
  const post = async (path, body) => {
    const answer = await fetch(base + path, { method: "POST", body: JSON.stringify(body) });
    const { value } = await answer.json();
    if (!answer.ok) throw new Error(`${path}: ${value.error}: ${value.message}`);
    return value;
  };
  await until("the driver", () => fetch(`${base}/status`));
  const capabilities = { alwaysMatch: { timeouts: { script: DEADLINE_MS } } };
  const session = `/session/${(await post("/session", { capabilities })).sessionId}`;
  return Object.assign(new Tab(), {
    visit: (url) => post(`${session}/url`, { url }),
    evaluate: (code) => post(`${session}/execute/sync`, { script: `return ${code}`, args: [] }),
    act: (type, actions) => post(`${session}/actions`, { actions: [{ type, id: type, actions }] }),
  });
}
