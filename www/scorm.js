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
// Only steps with a goal or an exercise count. A lesson without any is complete at its last step.
const tasks = steps.filter(({ task }) => task.goals.length > 0 || task.exercise);
const required = tasks.length > 0 ? tasks : steps.slice(-1);
const lastRead = tasks.length === 0 && steps.findLast(({ id }) => done.has(id));
const next = lastRead || (done.size > 0 && tasks.find(({ id }) => !done.has(id))) || steps[0];

const frame = document.createElement("iframe");
frame.title = title;
frame.src = `index.html?embed#lesson=${lesson}&step=${next.id}`;
document.body.append(frame);
window.laboratory(frame);

const report = () => {
  const count = required.filter(({ id }) => done.has(id)).length;
  const isComplete = count === required.length;
  platform?.LMSSetValue("cmi.suspend_data", [...done].join(" "));
  // Reading a completed lesson again must not withdraw its mark.
  if (isComplete || platform?.LMSGetValue("cmi.core.lesson_status") !== "completed") {
    platform?.LMSSetValue("cmi.core.lesson_status", isComplete ? "completed" : "incomplete");
    if (count > 0) {
      platform?.LMSSetValue("cmi.core.score.raw", String(Math.round((100 * count) / required.length)));
    }
  }
  // Without "suspend", a platform may discard `suspend_data` when the learner leaves.
  platform?.LMSSetValue("cmi.core.exit", isComplete ? "" : "suspend");
  platform?.LMSCommit("");
};
// Report at once: a platform treats a lesson that exits without a status as completed.
report();
frame.addEventListener("stepdone", ({ detail }) => {
  // A link can lead the frame to another lesson, which may use the same step IDs.
  if (detail.lesson !== lesson) return;
  done.add(detail.step);
  report();
});
addEventListener("pagehide", () => platform?.LMSFinish(""));

keepOffline();
