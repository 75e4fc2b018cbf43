// Opens the laboratory on the server with the given address, and waits until it shows a leader.
//
//     elects.mjs URL
import { assert, collectErrors, lab, launch, leader, newTab, ready, until } from "./harness.mjs";
import * as css from "./selectors.mjs";

const { context, close } = await launch({ realTime: true });
try {
  const checkErrors = collectErrors(context);
  const page = await newTab(context);
  await page.goto(new URL("/#laboratory", process.argv[2]).href);
  await ready(page);
  await page.locator(css.nodeWithRole("leader")).waitFor();
  const { id } = await until("a leader", async () => leader(await lab(page).state()));
  assert.equal((await lab(page).state()).nodes.length, 3);
  checkErrors();
  console.log(`node ${id} is the leader`);
} finally {
  await close();
}
