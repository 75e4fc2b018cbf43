// The console's decoders and differences (www/values), called in an empty page.
import { createHash } from "node:crypto";
import { test } from "node:test";

import { assert } from "./harness.mjs";
import { field, object } from "./operator.mjs";
import { blankTab } from "./tabs.mjs";

/// Runs in the page. Returns the format and the text of one value, or the changes between two.
async function describe([values, key, reveals]) {
  const names = ["decode", "print", "compare", "tree", "bytes"];
  const modules = await Promise.all(names.map((name) => import(`/values/${name}.js`)));
  const { decode, print, highlight, compare, lines, escaped } = Object.assign({}, ...modules);
  const [one, other] = await Promise.all(values.map((value) => decode(key, value)));
  const tree = (it) => it.tree ?? lines(it.hasSecrets && !reveals ? "" : escaped(it.bytes));
  const text = ({ tokens }) =>
    tokens
      .map(([, text]) => text)
      .join("")
      .trimEnd();
  if (!other) {
    const all = one.source ? highlight(one, reveals) : print(tree(one), one.syntax, reveals);
    return { format: one.format, text: Array.from(all, text).join("\n") };
  }
  return compare(tree(one), tree(other), reveals)
    .flatMap((it) => [...print(it, one.syntax, reveals)])
    .filter(({ change }) => change)
    .map((line) => (line.change === "ins" ? "+" : "-") + text(line).trim());
}

async function decoders(t) {
  const page = await blankTab(t, {}, /Failed to load/);
  await page.goto(`${process.env.CORACLE_URL}files.json`);
  const bytes = (value) => Buffer.from(value).toString("latin1");
  const show = (value, key = "k", reveals = false) =>
    page.evaluate(describe, [[bytes(value)], key, reveals]);
  const changes = (...values) => page.evaluate(describe, [values.map(bytes), "k", false]);
  return { show, changes, text: async (...given) => (await show(...given)).text };
}

const POD = object(
  "Pod",
  field(2, field(2, field(2, "nginx:1.27"), field(6, [0x10, 0, 0x18, 80]))),
);

test("values are formatted without a loss, and compared by their structure", async (t) => {
  const { show, text, changes } = await decoders(t);
  assert.equal(
    await text('{"2":18446744073709551615,"1":[1.0,{}],"1":"\\u202e","__proto__":""}'),
    '{\n  "2": 18446744073709551615,\n  "1": [\n    1.0,\n    {}\n  ],\n' +
      '  "1": "\\u202e",\n  "__proto__": ""\n}',
  );
  assert.deepEqual(await show('{"a":1,}'), {
    format: "Text that is not valid JSON",
    text: '{"a":1,}',
  });
  assert.equal(await text("a:   [010, {b: '1', c: no}]\r\n"), 'a:\n- 010\n- b: "1"\n  c: no');
  const written = ["😀: &x 'ä' # why\nb: *x\nc: !t |\n  é\nd:", "a:\nb: |-\n  # c\n  d\n---\n- e"];
  for (const text of written) assert.deepEqual(await show(text), { format: "YAML", text });
  assert.match(
    await text(POD),
    /containers:\n {2}- image: nginx:1.27\n +ports:\n +- containerPort: 80$/,
  );
  assert.match(await text(object("Ship", field(2, [8, 7]))), /name: web\n2:\n {2}1: 7$/);
  assert.match(await text(object("Pod", [0x10, 1], field(15, "new"))), /\n2: 1\n15: new$/);
  assert.equal(await text(field(1, field(2, "a"), [0x18, 5])), "1:\n  2: a\n  3: 5");
  assert.match((await show("k8s:enc:aescbc:v1:first:\0")).format, /^Encrypted.*aescbc.*first/);

  const many = Array.from({ length: 5_000 }, (_, number) => number);
  for (const [old, now, ...expected] of [
    ["[9007199254740992]", "[9007199254740993]", "-9007199254740992", "+9007199254740993"],
    ['{"a":1,"b":{"c":2,"d":3}}', '{ "b": {"d": 3, "c": 2}, "a": 1 }'],
    ['{"a":1}', '{"a":"1"}', '-"a": 1', '+"a": "1"'],
    ["a: [x, y]\nb: 1", "b: 2\na:\n - 'x'\n - y", "-b: 1", "+b: 2"],
    ["- {name: a, v: 1}", "- name: b\n- {name: a, v: 2}", "+- name: b", "-v: 1", "+v: 2"],
    ["a: |\n x\n y\n", "a: |\n x\n z\n", "-y", "+z"],
    ["a\nb\nc", "b\nc\nd", "-a", "-c", "+c", "+d"],
    [`[${many}]`, `[-1,${many.toSpliced(4_000, 1)}]`, "+-1,", "-4000,"],
  ]) {
    assert.deepEqual(await changes(old, now), expected);
  }
});

test("decoders hide secrets, and survive any bytes", async (t) => {
  const { show, text, changes } = await decoders(t);
  const secret = /hunter2|aHVudGVyMg/;
  const manifest = '{"data":{"a":"aHVudGVyMg=="},"kind":"Secret"}';
  const stored = object("Secret", field(2, field(1, "a"), field(2, "hunter2")), field(3, "Opaque"));
  for (const [value, key] of [
    [stored],
    [stored.subarray(0, -1)],
    [manifest],
    [JSON.stringify({ copy: manifest })],
    ["kind: Secret\nmetadata: {annotations: {a: hunter2}}"],
    ['kind: Secret # ä\nstringData:\n  a: |\n    hunter2\n  b: "hunter2"\n# token: hunter2'],
    ['{"db":{"Password":"hunter2"},"env":[{"name":"API_KEY","value":"hunter2"}]}'],
    ["DB_PASSWORD=hunter2"],
    ["postgres://app:hunter2@db/shop"],
    ["hunter2", "/app/db-password"],
    ['["hunter2"]', "/registry/secrets/a"],
  ]) {
    assert.doesNotMatch(await text(value, key), secret);
    assert.match(await text(value, key, true), secret);
  }
  assert.deepEqual(await changes("token: a", "token: b"), [
    "-token: •••••• hidden",
    "+token: •••••• hidden",
  ]);

  const deep = "[".repeat(50_000) + "]".repeat(50_000);
  assert.equal((await text(deep)).replace(/\s/g, ""), deep);
  for (const value of [`a: ${deep}`, `${"- ".repeat(50_000)}a`])
    assert.equal(await text(value), value);
  const wrongTypes = Buffer.alloc(40_000, field(2, [8, 1]));
  assert.match((await show(object("Pod", field(2, wrongTypes)))).format, /too many parts/);
  const aliases = Array.from({ length: 40 }, (_, n) => `- &a${n + 1} [*a${n}, *a${n}]`);
  const bomb = ["- &a0 x", ...aliases].join("\n");
  assert.deepEqual(await show(bomb), { format: "YAML", text: bomb });
  const nested = Array.from({ length: 5_000 }).reduce((inner) => field(2, inner), "end");
  assert.match(await text(nested), /^2:\n {2}2:.*end$/s);
  for (let seed = 0; seed < POD.length; seed++) {
    const noise = createHash("sha512").update(String(seed)).digest();
    for (const value of [noise, object("Pod", noise), POD.with(seed, noise[0] | 128)]) {
      assert.match(await text(value), /^[\P{Cc}\n\t]+$/u);
    }
  }
});
