// Shows the lesson `?lesson=…` in a learning platform that speaks SCORM 1.2, and tells the platform
// which part of it is done (docs/embedding.md). The platform's interface is an object `API` in a
// window around this one, or around the window that opened this one.
import { keepOffline } from "./release.js";

const find = (place) => {
  for (;;) {
    if (place.API) return place.API;
    if (place === place.parent) return undefined;
    place = place.parent;
  }
};
const platform = find(window) ?? (window.opener ? find(window.opener) : undefined);

const lesson = new URLSearchParams(location.search).get("lesson");
const { title, steps } = await (await fetch(`lessons/en/${lesson}.json`)).json();

platform?.LMSInitialize("");
// What was done in earlier visits.
const done = new Set(platform?.LMSGetValue("cmi.suspend_data").split(" ").filter(Boolean));
// Steps without a goal or an exercise are only read, and do not count.
const tasks = steps.filter(({ task }) => task.goals.length > 0 || task.exercise);
const next = (done.size > 0 && tasks.find(({ id }) => !done.has(id))) || steps[0];

const frame = document.createElement("iframe");
frame.title = title;
frame.src = `index.html?embed#lesson=${lesson}&step=${next.id}`;
document.body.append(frame);
window.laboratory(frame);

const report = () => {
  const count = tasks.filter(({ id }) => done.has(id)).length;
  const share = count === tasks.length ? 1 : count / tasks.length;
  platform?.LMSSetValue("cmi.suspend_data", [...done].join(" "));
  platform?.LMSSetValue("cmi.core.score.raw", String(Math.round(100 * share)));
  platform?.LMSSetValue("cmi.core.lesson_status", share === 1 ? "completed" : "incomplete");
  platform?.LMSCommit("");
};
if (tasks.length === 0) report();
frame.addEventListener("stepdone", ({ detail }) => {
  done.add(detail.step);
  report();
});
addEventListener("pagehide", () => platform?.LMSFinish(""));

keepOffline();
