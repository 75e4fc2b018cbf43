// Starts a member and opens its console, and builds the values that tests put into it.
import { assert, violations } from "./harness.mjs";
import { cluster } from "./members.mjs";
import { blankTab } from "./tabs.mjs";

export const base64 = (data) => Buffer.from(data).toString("base64");

/// A field of protobuf with a length.
export function field(number, ...parts) {
  const data = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const head = [(number << 3) | 2];
  for (let rest = data.length; head.length === 1 || rest > 0; rest >>= 7) {
    head.push(rest > 127 ? (rest & 127) | 128 : rest);
  }
  return Buffer.concat([Buffer.from(head), data]);
}

/// An object as Kubernetes stores it.
export function object(kind, ...fields) {
  const body = field(2, field(1, field(1, "web")), ...fields);
  return Buffer.concat([Buffer.from("k8s\0"), field(1, field(1, "v1"), field(2, kind)), body]);
}

export async function operator(t, flags = ["--console-write"], options = {}) {
  const [member] = await cluster(t, ["ada"], ["--unsafe-no-fsync", "--bcrypt-cost=4", ...flags]);
  const page = await blankTab(t, options, /Failed to load resource/);
  const post = async (path, request) => {
    const body = JSON.stringify(request);
    const response = await fetch(`${member.client}/v3/${path}`, { method: "POST", body });
    assert.ok(response.ok, await response.clone().text());
    return response.json();
  };
  const click = (id) => page.getByTestId(id).first().click();
  return {
    ...member,
    page,
    post,
    click,
    put: (key, value) => post("kv/put", { key: base64(key), value: base64(value) }),
    /// All keys with their values.
    stored: async () => {
      const { kvs = [] } = await post("kv/range", { key: "AA==", range_end: "AA==" });
      return Object.fromEntries(kvs.map(({ key, value = "" }) => [atob(key), atob(value)]));
    },
    go: (fragment) => page.goto(`${member.url}/?console#${fragment}`),
    shows: (id, hasText) => page.getByTestId(id).filter({ hasText }).first().waitFor(),
    /// Answers the question that an action or a click causes, and returns that question.
    answer: async (agrees, action) => {
      const asked = page.waitForEvent("dialog").then(async (dialog) => {
        await (agrees ? dialog.accept() : dialog.dismiss());
        return dialog.message() || dialog.type();
      });
      return (await Promise.all([asked, typeof action === "string" ? click(action) : action()]))[0];
    },
    logIn: async (name, password) => {
      await page.getByTestId("login").getByLabel("User").fill(name);
      await page.getByLabel("Password").fill(password);
      await page.keyboard.press("Enter");
    },
    /// Checks that the page is accessible, and not wider than its window.
    isUsable: async () => {
      assert.deepEqual(await violations(page), []);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    },
  };
}
