// Replaces the still of a question's page by a live cluster in a frame, which plays the step in its
// address (web/src/laboratory/figure.rs). The engine loads after the page, and stays hidden until
// the reader chooses a step.

import { keepOffline, release, releaseOf, whenIdle } from "./release.js";

/** @type {(selector: string) => HTMLElement} */
const find = (selector) => document.querySelector(selector);
const [figure, status, back, next] = ["figure", ".status", "#back", "#next"].map(find);
const [buttons, captions] = [".stepper", ".captions"].map((it) => [...find(it).children]);
const nextLabel = next.querySelector("span");
const [NEXT, LAST] = [nextLabel.textContent, nextLabel.dataset.last];
const frame = document.createElement("iframe");

let step = buttons.findIndex((button) => button.hasAttribute("aria-current"));
/** Makes the address of each request unique, so that a step can be played again. */
let requests = 0;
/** Whether the reader takes over when the step has ended. */
let takesOver = false;
/** @type {Promise<void> | undefined} */
let started;

/** @type {(parameters: string) => void} */
const tell = (parameters) => {
  const address = new URL(frame.src);
  address.hash = `question=${figure.dataset.question}${parameters}`;
  // Unlike `src`, this adds nothing to the browser's history.
  frame.contentWindow.location.replace(address);
};

const takeOver = () => {
  takesOver = false;
  figure.dataset.state = "free";
  frame.inert = false;
  tell("");
  frame.scrollIntoView({ block: "nearest" });
  frame.focus();
};

// Follows the progress of the story in the frame.
const observe = () => {
  const story = frame.contentDocument.getElementById("figure")?.dataset;
  if (Number(story?.step) !== step + 1 || figure.dataset.state === "free") return;
  figure.classList.add("is-live");
  figure.dataset.state = story.state;
  status.textContent = story.state === "lost" ? status.dataset.failed : "";
  if (takesOver && story.state !== "moving") takeOver();
};

/** @type {() => Promise<void>} */
const start = async () => {
  // The frame could only report a missing story in a notice, which is hidden until it is live.
  if (!(await fetch(`${figure.dataset.question}.json`)).ok) throw new Error("there is no story");
  const src = `../?embed&release=${release}#question=${figure.dataset.question}`;
  Object.assign(frame, { src, title: "The live cluster", inert: true });
  find(".screen").insertBefore(frame, status);
  await new Promise((loaded) => frame.addEventListener("load", loaded, { once: true }));
  while (!("coracle" in frame.contentWindow)) {
    // The frame can reload itself (release.js).
    const inner = frame.contentDocument;
    if (inner.getElementById("problem")?.hidden === false) throw new Error("the laboratory has failed");
    // The button is disabled until frame.js has run, which can be after the frame's `load` event.
    inner.getElementById("begin")?.click();
    await new Promise((later) => setTimeout(later, 50));
  }
  if (releaseOf(frame.contentDocument) !== release) throw new Error("the host has another release by now");
  const { coracle } = /** @type {any} */ (frame.contentWindow);
  await coracle.ready;
  await coracle.pause();
  const changes = { subtree: true, childList: true, attributeFilter: ["data-state", "data-step"] };
  new MutationObserver(observe).observe(frame.contentDocument.body, changes);
};

/** @type {() => Promise<boolean>} */
const isStarted = () => {
  started ??= start();
  return started.then(() => true, () => false);
};

// Without a cluster, the page lists all steps under the still, as it does without scripts.
const fallBack = () => {
  figure.dataset.state = "still";
  status.textContent = status.dataset.failed;
  document.documentElement.classList.remove("has-script");
};

const showStep = () => {
  for (const list of [buttons, captions]) {
    for (const [at, item] of list.entries()) item.ariaCurrent = at === step ? "step" : null;
  }
  // A disabled button would lose the focus.
  back.ariaDisabled = String(step === 0);
  nextLabel.textContent = step === buttons.length - 1 ? LAST : NEXT;
};

/** @type {(wanted: number, thenTakeOver?: boolean) => Promise<void>} */
const play = async (wanted, thenTakeOver = false) => {
  [step, takesOver] = [wanted, thenTakeOver];
  showStep();
  requests += 1;
  const request = requests;
  figure.dataset.state = "moving";
  frame.inert = true;
  if (!figure.classList.contains("is-live")) status.textContent = status.dataset.loading;
  // Time stands still while the frame is out of sight.
  figure.scrollIntoView({ block: "nearest" });
  if (!(await isStarted())) fallBack();
  else if (request === requests) tell(`&step=${step + 1}&request=${request}`);
};

for (const [at, button] of buttons.entries()) button.addEventListener("click", () => play(at));
back.addEventListener("click", () => step > 0 && play(step - 1));
next.addEventListener("click", () => play((step + 1) % buttons.length));
find("#try").addEventListener("click", () => {
  if (figure.dataset.state === "still") play(step, true);
  else if (figure.dataset.state === "moving") takesOver = true;
  else takeOver();
});
showStep();

whenIdle(() => setTimeout(isStarted, 1_000));
whenIdle(keepOffline);
