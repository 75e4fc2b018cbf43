// Experiments have the same trace where their links are opened.
import { test } from "node:test";
import { EFFECT_MS, ELECTION_MS, assert, lab, ready, visit } from "./harness.mjs";
import { openSite } from "./tabs.mjs";

const COUNT = process.env.CORACLE_LONG ? 100 : 2;

/// Numbers from 0 to `below`, the same ones for each seed.
function dice(seed) {
  let state = seed;
  return (below) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % below;
  };
}

/// One of the things that a visitor does.
function act(coracle, roll, nodes) {
  const [node, other] = [1 + roll(nodes), 1 + roll(nodes)];
  const actions = [
    { crash: node }, { restart: node }, { pause: node }, { resume: node }, { isolate: node },
    { elect: node }, { transfer: node }, { cut_one_way: [node, other] }, { heal: true },
    { lose_disk: node }, { skew_clock: [node, 1.3] }, { network: { loss: roll(20) / 100 } },
  ];
  const action = roll(actions.length + 6);
  if (action >= actions.length) {
    return coracle.exec(`put /key/${roll(5)} ${roll(1_000)} --command-timeout=700ms`);
  }
  // Some are impossible, such as a restart of a node that runs: these are no part of the run.
  return coracle.act(actions[action]).catch(() => {});
}

test("links to random experiments give the same runs in another browser", async (t) => {
  const coracle = lab(await openSite(t));
  const page = await openSite(t);
  for (let seed = 1; seed <= COUNT; seed += 1) {
    const roll = dice(seed);
    const nodes = [1, 3, 3, 5][roll(4)];
    await coracle.start({ storage: "memory", seed: String(seed), nodes });
    for (let step = 4 + roll(12); step > 0; step -= 1) {
      await coracle.run(roll(1_500));
      await act(coracle, roll, nodes);
    }
    await coracle.run(1 + roll(1_000));
    const [{ time_ms: time }, hash] = [await coracle.state(), await coracle.trace_hash()];
    await page.goto(await coracle.link());
    await ready(page);
    const end = await lab(page).state();
    assert.deepEqual([end.paused, end.time_ms], [true, time], "`ready` came before the end");
    assert.equal(await lab(page).trace_hash(), hash, `seed ${seed}`);
  }
});

test("links of a returning visitor give the same run and keys in another browser", async (t) => {
  const own = await openSite(t, "#laboratory");
  const other = await openSite(t, "#laboratory");
  const coracle = lab(own);
  const [add, remove, lose] = [{ add_node: true }, { remove_node: 2 }, { lose_disk: 3 }];
  const [visits, changes] = process.env.CORACLE_LONG
    ? [10, { 3: add, 5: remove, 7: lose }]
    : [4, { 1: add, 2: remove, 3: lose }];
  for (let count = 1; count <= visits; count += 1) {
    await coracle.run(EFFECT_MS);
    assert.equal((await coracle.exec(`put /visit/${count} hello`)).code, 0);
    if (changes[count]) await coracle.act(changes[count]);
    await coracle.run(changes[count] ? ELECTION_MS : EFFECT_MS);
    const [{ time_ms: time }, hash] = [await coracle.state(), await coracle.trace_hash()];
    await other.goto(await coracle.link());
    await ready(other);
    const end = await lab(other).state();
    assert.deepEqual([end.paused, end.time_ms], [true, time], `visit ${count}`);
    assert.equal(await lab(other).trace_hash(), hash, `visit ${count}`);
    const { stdout } = await lab(other).exec("get /visit/ --prefix --print-value-only");
    assert.equal(stdout, "hello\n".repeat(count));
    await own.goto("about:blank");
    await visit(own, "#laboratory");
  }
});

test("a run of another version warns only if its outcome has changed", async (t) => {
  const page = await openSite(t, "#laboratory");
  const coracle = lab(page);
  await coracle.start({ storage: "memory", seed: "5" });
  await coracle.run(EFFECT_MS);
  assert.equal((await coracle.exec("put /a 1")).code, 0);
  const text = await coracle.save();
  assert.equal(await coracle.load(text), undefined);
  const saved = { ...JSON.parse(text), trace_hash: "another" };
  const notices = page.getByTestId("notice");
  const load = (run) => coracle.load(JSON.stringify(run));
  assert.equal(await load(saved), undefined);
  assert.match(await load({ ...saved, outcome: undefined }), /All its actions were replayed/);
  await notices.filter({ hasText: "saved with an earlier version" }).waitFor();
  // Notices appear in order, so one for the first run would be there by now.
  assert.equal(await notices.filter({ hasText: /differ/ }).count(), 0);
  assert.match(await load({ ...saved, outcome: "00000000" }), /ends differently/);
  await notices.filter({ hasText: "ends differently" }).waitFor();
  assert.equal(await page.getByTestId("run").filter({ hasText: "put /a 1" }).count(), 1);
});
