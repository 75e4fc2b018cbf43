// Runs when the laboratory is in a frame of another page. The cluster starts with a click, and time
// is paused while the frame is not visible. If the other page's origin is permitted, that page can
// call `window.coracle` with messages, and is told which steps of lessons are done
// (docs/embedding.md). www/embed.js runs in that page.

const root = document.documentElement;

const isAllowed = (origin) => {
  const { content } = document.querySelector("meta[name=coracle-embedding]");
  const allowed = content.split(" ");
  return origin === location.origin || allowed.includes(origin) || allowed.includes("*");
};

let want;
/** Fulfilled when the cluster shall start. */
export const wanted = new Promise((resolve) => (want = resolve));
wanted.then(() => root.toggleAttribute("data-wanted", true));

const begin = document.getElementById("begin");
// A click on the picture starts it, too.
begin.parentElement.addEventListener("click", want);
// A click before this script has loaded would have no effect.
begin.removeAttribute("disabled");

/** The laboratory, when it is there. */
const laboratory = async () => {
  want();
  while (!window.coracle) await new Promise((later) => setTimeout(later, 20));
  return window.coracle;
};

const perform = async (name, given) => {
  const coracle = await laboratory();
  if (!Object.hasOwn(coracle, name)) throw new Error(`there is no call ${name}`);
  return typeof coracle[name] === "function" ? coracle[name](...given) : coracle[name];
};

/** Where the page around this one gets messages, once it has sent one and is allowed. */
let listener;

// The program calls this when the goals of a lesson's step are reached (web/src/dom/site.rs).
window.tellFrame = (lesson, step) => {
  if (listener) parent.postMessage({ coracle: "done", lesson, step }, listener);
};

addEventListener("message", async ({ data, origin, source }) => {
  const id = data?.coracle;
  if (!Number.isInteger(id) || source !== parent) return;
  // A page from a local file has the origin "null", which is not a valid target for messages.
  const target = origin === "null" ? "*" : origin;
  const answer = (message) => source.postMessage({ coracle: id, ...message }, target);
  if (isAllowed(origin)) listener = target;
  if (id === 0) return answer({});
  if (!isAllowed(origin)) return answer({ error: `${origin} may not control this laboratory` });
  try {
    answer({ result: await perform(data.call, data.given ?? []) });
  } catch (error) {
    answer({ error: error.message });
  }
});

// The program handles this event like that of a hidden tab (web/src/client).
new IntersectionObserver((changes) => {
  root.toggleAttribute("data-out-of-sight", !changes.at(-1).isIntersecting);
  document.dispatchEvent(new Event("visibilitychange"));
}).observe(document.body);
