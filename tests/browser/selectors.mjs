// CSS selectors that several test files use, so that a change of the layout is one edit here.
//
// An element with a test ID needs no entry: use `id` in `visitor.mjs`. A function that runs in the
// page cannot import this module, so pass it the selectors as an argument.

export const testId = (name) => `[data-testid="${name}"]`;

// Regions of the site.
export const TITLE = "h1";
export const MAIN = "main";
export const CLASSROOM = ".classroom";
export const STAGE = ".stage";
export const TERMINAL = ".panel-terminal";
export const POPOVER = ".popover";
export const BREADCRUMBS = ".crumbs";
/// The button that loads an embedded laboratory.
export const START_EMBED = "#begin";
export const PAUSED = `${testId("pause")}[data-paused=true]`;
export const storage = (kind) => `${testId("storage")}[data-kind=${kind}]`;

// The cluster.
export const RING = ".ring";
export const NODE = ".node";
export const NODE_BODY = ".node-body";
export const NODE_NUMBER = ".node-number";
export const NODE_ROLE = ".node-role";
export const LINK_TARGET = ".link-hit";
export const MESSAGE_LABEL = ".tag";
export const LOGS = ".logs";
export const LOG_NODE = ".log-node";
export const LOG_ENTRY = ".entry";
export const role = (name) => `[data-role=${name}]`;
export const condition = (name) => `[data-condition=${name}]`;
export const nodeWithRole = (name) => `[data-testid^=node-]${role(name)}`;
export const ofNode = (number) => `[data-node="${number}"]`;
export const message = (number) => `${testId("message")}[data-id="${number}"]`;
export const scenarioStop = (number) => `${testId("guide")}[data-state=stopped][data-stop="${number}"]`;

// The other pictures.
export const PICTURES = ".pictures";
/// The container of all pictures except the cluster.
export const IDEAS = ".ideas";
export const IDEAS_LOADING = `${IDEAS}[aria-busy=true]`;
const DIAGRAM = "space-time";
export const DIAGRAM_LOADING = `${DIAGRAM}[aria-busy=true]`;
export const DIAGRAM_DRAWING = ".diagram-area > svg";
export const ANY_PICTURE = `.picture, ${DIAGRAM}`;
export const KEY_ROW = ".key-row";

// The terminal.
export const TERMINAL_INPUT = "#terminal-input";
export const COMMAND = ".run-command";
export const COMMAND_OUTPUT = ".run pre";
export const ENDED = "[data-state=ended]";

// The course.
export const COURSE_CARD = ".course li";
export const HEADING = "#classroom-heading";
export const LESSON_PANE = ".lesson-pane";
export const LESSON_TITLE = `${LESSON_PANE} > h2`;
export const PREDICTION = ".prediction";
export const CURRENT_GOAL = ".goals .is-current";
export const RUN_BUTTON = ".run-button";
export const STEP_CONTROLS = ".step-controls";
export const STEP_NAVIGATION = ".lesson-end button";
export const CONCLUSION_TITLE = ".lesson-after h3";
/// What a lesson shows in response to an attempt.
export const FEEDBACK = ".advice, .time-waits";
export const STORY_TEXT = ".story-text";
export const STORY_NOTE = ".story-note";
export const STORY_NAVIGATION = ".story nav";
export const lesson = (state) => `${testId("lesson")}[data-state=${state}]`;
/// A step of a lesson or a stop of a story, in any state unless one is given.
export const step = (name, state) => `[data-step="${name}"]${state ? `[data-state=${state}]` : ""}`;

/// The selectors that functions in the page need, as an argument for `page.evaluate`.
export const inPage = {
  STAGE, TERMINAL, RING, NODE, NODE_BODY, IDEAS, DIAGRAM_DRAWING, LESSON_PANE, LESSON_TITLE, PREDICTION,
  FEEDBACK, NODE_ROLE, KEY_ROW, COMMAND, MESSAGE_LABEL, LOG_ENTRY,
};
