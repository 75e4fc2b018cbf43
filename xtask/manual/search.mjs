// Searches the built manual in a browser, and checks that a right page ranks first or second and
// that no request leaves the manual. `cargo xtask manual --test` runs it and sets the variables.
import { createRequire } from "node:module";

const { CORACLE_URL, CORACLE_CHROMIUM, CORACLE_NODE_MODULES } = process.env;
const { chromium } = createRequire(`${CORACLE_NODE_MODULES}/`)("playwright-core");

/**
 * Each query, and the pages that answer it.
 * @type {Record<string, string[]>}
 */
const QUERIES = {
  "--self-healing": ["flags", "operations/damage"],
  "--backup-retention": ["flags", "backups"],
  CA: ["tls"],
  CPU: ["results/benchmarks", "troubleshooting"],
  "CPU time": ["results/benchmarks"],
  NOSPACE: ["operations/space"],
  RBAC: ["users"],
  TypeScript: ["javascript"],
  backpressure: ["operations/limits", "operations/backlog"],
  bootstrap: ["operations/members", "deploy"],
  "bootstrap a cluster": ["operations/members", "deploy"],
  campaign: ["clients", "laboratory", "javascript"],
  "certificate authority": ["tls"],
  corrupt: ["operations/damage"],
  corruption: ["operations/damage"],
  "data inconsistency": ["operations/recover"],
  directory: ["operations/data-directory"],
  "disarm alarm": ["operations/space"],
  "disaster recovery": ["operations/recover"],
  diverge: ["operations/recover"],
  downgrade: ["operations/upgrade"],
  "failover time": ["operations/monitor", "results/benchmarks"],
  "fair queuing": ["operations/limits"],
  generation: ["backups"],
  hibernation: ["edge"],
  "initial member": ["operations/members", "deploy"],
  isolated: ["troubleshooting", "concepts"],
  "keep-alive": ["concepts", "clients", "operations/backlog"],
  laboratory: ["laboratory"],
  "lease expires": ["concepts", "operations/backlog"],
  "log messages": ["operations/log-messages"],
  "log repair": ["teaching", "internals/glossary", "architecture"],
  mTLS: ["tls"],
  migrate: ["operations/move-from-etcd"],
  migration: ["operations/move-from-etcd"],
  "network partition": ["troubleshooting", "concepts"],
  "no-op entry": ["internals/glossary"],
  "point-in-time recovery": ["backups"],
  "puts per second": ["results/benchmarks"],
  pytest: ["testing"],
  "quorum loss": ["operations/recover"],
  "rate limits": ["operations/limits"],
  "renew a lease": ["concepts", "clients"],
  retry: ["clients", "concepts", "javascript"],
  "roll back": ["operations/upgrade"],
  "rolled-back disk": ["operations/recover"],
  "service discovery": ["clients"],
  "step down": ["operations/monitor", "internals/glossary"],
  throughput: ["results/benchmarks"],
  timestamps: ["operations/undo"],
  "transfer leadership": ["operations/monitor", "operations/members"],
  troubleshooting: ["troubleshooting"],
  unavailability: ["operations/monitor", "results/benchmarks", "concepts"],
  "web UI": ["console"],
};

/**
 * The pages that a search finds, best first.
 * @type {(page: any, query: string) => Promise<string[]>}
 */
const search = async (page, query) => {
  const field = page.getByRole("textbox", { name: "Search" });
  const status = page.locator(".md-search-result__meta");
  await field.fill("");
  await field.press("End");
  await status.getByText("Type to start").waitFor();
  await field.fill(query);
  await field.press("End");
  await status.getByText("matching document").waitFor();
  const links = page.locator(".md-search-result__item > a:first-child");
  if (!(await status.textContent()).startsWith("No")) await links.first().waitFor();
  const addresses = await links.evaluateAll((all) => all.map((link) => link.href));
  return addresses.map((address) => address.slice(CORACLE_URL.length).split(".html")[0]);
};

const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update"];
const browser = await chromium.launch({ executablePath: CORACLE_CHROMIUM, args });
const failures = [];
try {
  const page = await browser.newPage();
  await page.route((url) => !url.href.startsWith(CORACLE_URL), (route) => {
    failures.push(`a request leaves the manual: ${route.request().url()}`);
    return route.abort();
  });
  page.on("response", (it) => it.ok() || failures.push(`${it.status()}: ${it.url()}`));
  page.on("pageerror", (error) => failures.push(String(error)));
  await page.goto(`${CORACLE_URL}operations/install.html`);
  for (const [query, wanted] of Object.entries(QUERIES)) {
    const found = await search(page, query);
    if (!found.slice(0, 2).some((name) => wanted.includes(name))) {
      failures.push(`"${query}" finds [${found.slice(0, 4)}], not ${wanted.join(" or ")}`);
    }
  }
} finally {
  await browser.close();
}
console.log(`    ${Object.keys(QUERIES).length} searches, ${failures.length} failures`);
for (const failure of failures) console.log(`    ${failure}`);
process.exitCode = failures.length ? 1 : 0;
