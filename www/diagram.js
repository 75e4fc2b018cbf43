// The element <space-time>: the diagram of the run, its verdict and its controls.
//
// The page sets `data-version` when the run has changed, `data-since` to the beginning of the step,
// and `data-moment` while it shows an earlier time. The element asks for another time with
// `data-chosen` and the event `change` (web/src/pictures/diagram.rs). It sets `--from` and `--to` of
// `#timeline-window` to the visible range, in milliseconds.
//
// Only the visible part is drawn, so its labels are never cut off, and long runs cost no more.

import { Layout } from "./diagram-layout.js";
import { culprits, describe, nameOf, seconds } from "./diagram-run.js";
import { Drawing } from "./diagram-svg.js";

/** The least pause between two requests for the run, in milliseconds. */
const PAUSE_MS = 120;
const [ZOOM_STEP, ZOOM_MAX] = [1.5, 12];
const LEGEND = "Solid arrows are requests, dashed ones are replies, and × marks a lost message. " +
  "A rejection ends in a bar. Dots are heartbeats. The shaded strips skip idle time and repeated rounds. " +
  "Operations are numbered in an order that explains all responses. Probes and retries of a lost message are omitted.";
const ARROW = '<svg viewBox="0 0 22 8"><path d="M0 4h16"/><path class="tip" d="M22 4l-7-3v6z"/></svg>';
/** @type {(name: string, label: string, path: string) => string} */
const tool = (name, label, path) =>
  `<button data-testid="diagram-${name}" class="quiet square" aria-label="${label}" title="${label}">
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d="${path}"/></svg>
  </button>`;
const CONTENT = `
  <div class="diagram-bar">
    <p data-testid="diagram-verdict"></p>
    <button data-testid="diagram-open" class="diagram-open" aria-expanded="false">Diagram</button>
    <div class="diagram-legend" aria-hidden="true">
      <span>${ARROW}request</span>
      <span class="reply">${ARROW}reply</span>
      <span class="lost"><svg viewBox="0 0 8 8"><path d="M.5 .5l7 7m0-7l-7 7"/></svg>lost</span>
    </div>
    <div class="diagram-tools">
      ${tool("out", "Zoom out", "M3.5 8h9")}
      ${tool("in", "Zoom in", "M8 3.5v9M3.5 8h9")}
      ${tool("tools", "Range and export", "M8 2v8M5 7.2L8 10l3-2.8M3 13.5h10")}
      <form data-testid="diagram-menu" popover>
        <label>From <input data-testid="diagram-from" type="number" min="0" step="any" placeholder="start"> s</label>
        <label>to <input data-testid="diagram-to" type="number" min="0" step="any" placeholder="now"> s</label>
        <button type="button" data-testid="diagram-save">Save as SVG</button>
        <p>Drag across the diagram to choose a range. Click it to go back to that moment.</p>
        <p>${LEGEND}</p>
      </form>
    </div>
  </div>
  <div class="diagram-area" data-testid="diagram-area" tabindex="0" role="application"
    aria-label="Space-time diagram. The left and right arrow keys go through its events."></div>
  <div class="diagram-foot">
    <p data-testid="diagram-about" role="status"></p>
    <button data-testid="diagram-all" hidden>Whole run</button>
    <button data-testid="diagram-now" hidden>Back to now</button>
  </div>`;

/**
 * The time at which a drawing from `from` must begin to have the evidence for a wrong operation.
 * @type {(run: Run, from: number) => number}
 */
function withEvidence(run, from) {
  const found = culprits(run).map((at) => run.operations[at]);
  return found.at(-1)?.ended_ms >= from ? Math.min(from, ...found.map((it) => it.begun_ms)) : from;
}

/**
 * It names only operations in the range that is drawn.
 * @type {(run: Run, range: { from: number, to: number }) => string}
 */
function verdict(run, { from, to }) {
  const { order, missed, reused } = run.verdict;
  if (order?.length === 0) return "";
  if (order) return `✓ Linearizable${run.omitted_operations > 0 ? ` (last ${run.operations.length})` : ""}`;
  const found = culprits(run).map((at) => run.operations[at]);
  if (found.some((it) => (it.ended_ms ?? Infinity) < from || it.begun_ms > to)) {
    return "✗ Not linearizable, because of an operation outside this range.";
  }
  const names = found.map((it) => `“${describe(it)}”${it.client ? ` of ${nameOf(run, it.client)}` : ""}`);
  const [first, last] = [found[0], found.at(-1)];
  let reason = "has a value that no client wrote";
  if (reused) reason = `got revision ${last.revision}, but ${names[0]} had ${first.revision}: a write was lost`;
  else if (found.length === 3) reason = `began after ${names[1]}, but misses the older ${names[0]}`;
  else if (missed && first.ended_ms < last.begun_ms) reason = `began after ${names[0]} had ended, but does not show it`;
  else if (missed) reason = `at revision ${last.revision} contradicts ${names[0]} at revision ${first.revision}`;
  return `✗ Not linearizable: ${names.at(-1)} ${reason}.`;
}

class SpaceTime extends HTMLElement {
  static observedAttributes = ["data-version", "data-moment", "data-since"];
  zoom = 1;
  /** Pixels per unit of the drawing. On a projector, the page's font is larger. */
  size = 1;
  /** The key of the selected item. */
  selected = "";
  /** @type {Layout | undefined} */
  layout;
  /** @type {Drawing | undefined} */
  drawing;
  /** Where a drag began. @type {{ time: number, key?: string } | undefined} */
  dragged;
  sizes = new ResizeObserver(() => this.refresh());

  /** @type {(name: string) => HTMLInputElement} */
  find = (name) => this.querySelector(`[data-testid=diagram-${name}]`);

  connectedCallback() {
    this.innerHTML = CONTENT;
    const area = this.find("area");
    this.sizes.observe(area);
    area.onpointerdown = (event) => this.press(event);
    area.onpointermove = (event) => this.drag(event);
    area.onpointerup = (event) => this.release(event);
    area.onpointerleave = () => this.endDrag();
    area.onkeydown = (event) => this.step(event);
    area.onscroll = () => area.scrollLeft === this.scrolled || this.paint();
    const menu = this.find("menu");
    menu.onchange = () => this.refresh();
    menu.ontoggle = () => {
      const { right, bottom } = this.find("tools").getBoundingClientRect();
      menu.style.left = `${Math.max(right - menu.offsetWidth, 8)}px`;
      menu.style.top = `${Math.max(Math.min(bottom + 4, innerHeight - menu.offsetHeight - 8), 8)}px`;
    };
    this.find("tools").popoverTargetElement = menu;
    this.find("now").onclick = () => {
      this.go();
      area.focus();
    };
    this.find("all").onclick = () => {
      this.choose([]);
      area.focus();
    };
    this.find("open").onclick = () => {
      this.find("open").ariaExpanded = String(this.toggleAttribute("data-open"));
    };
    this.find("in").onclick = () => this.widen(ZOOM_STEP);
    this.find("out").onclick = () => this.widen(1 / ZOOM_STEP);
    this.find("save").onclick = () => {
      this.save();
      menu.hidePopover();
    };
    // Labels are measured, so a font that arrives later needs a new drawing.
    const { text, mono } = this.theme();
    Promise.allSettled([text, mono].map((it) => document.fonts.load(`12px ${it}`))).then(() => this.paint());
  }

  disconnectedCallback() {
    this.sizes.disconnect();
    for (const end of ["--from", "--to"]) document.getElementById("timeline-window")?.style.removeProperty(end);
  }

  /** @type {(name: string) => void} */
  attributeChangedCallback(name) {
    if (name !== "data-moment") this.refresh();
    else if (this.layout) this.reveal(Number(this.dataset.moment ?? Infinity));
  }

  /** A saved file needs the colours' values. @type {(isForFile?: boolean) => import("./diagram-svg.js").Theme} */
  theme(isForFile = false) {
    const style = getComputedStyle(this);
    /** @type {(name: string) => string} */
    const value = (name) => style.getPropertyValue(`--${name}`).trim();
    return { color: isForFile ? value : (name) => `var(--${name})`, text: value("text"), mono: value("mono") };
  }

  /** Draws again, and spends at most a fifth of the time on that while the run changes. */
  async refresh() {
    this.isStale = true;
    if (this.ariaBusy === "true") return;
    this.ariaBusy = "true";
    await Promise.resolve();
    while (this.isStale && this.isConnected && this.dataset.version) {
      this.isStale = false;
      const since = Number(this.dataset.since);
      const from = this.bound("from", this.layout ? withEvidence(this.layout.run, since) : since);
      const to = this.bound("to", Infinity);
      const asked = [window.coracle.diagram(from, to + 1), window.coracle.clients()];
      // The page says why if the engine has ended.
      const [run, clients] = await Promise.all(asked).catch(() => []);
      const begun = performance.now();
      // The page may have removed the element meanwhile, which then has no size.
      const isWanted = this.isConnected && this.dragged === undefined;
      if (run && isWanted) {
        this.draw({ ...run, clients }, from, to);
        this.isStale ||= !Object.is(from, this.bound("from", withEvidence(run, since)));
      }
      await new Promise((go) => setTimeout(go, PAUSE_MS + 4 * (performance.now() - begun)));
    }
    this.ariaBusy = "false";
  }

  /** @type {(name: string, usual: number) => number} */
  bound = (name, usual) => (this.find(name).value ? this.find(name).valueAsNumber * 1000 : usual);

  /** @type {(run: Run, wanted: number, end: number) => void} */
  draw(run, wanted, end) {
    // The chosen range belongs to an earlier run.
    if (run.time_ms < this.layout?.run.time_ms) this.choose([]);
    const to = Math.min(end, run.time_ms);
    const from = Math.min(to, Math.max(wanted, run.kept_from_ms, run.messages_from_ms));
    const omitted = { time_ms: from, text: "Earlier messages are omitted. Choose an earlier range to see them." };
    if (from > wanted) run.faults.push(omitted);
    const isJudged = run.operations.some((it) => it.begun_ms >= from) || !run.verdict.order;
    const [text, line] = [isJudged && verdict(run, { from, to }), this.find("verdict")];
    line.textContent = text || "Click to go back in time.";
    line.dataset.linearizable = text ? String(Boolean(run.verdict.order)) : "";
    // A long reason scrolls.
    line.tabIndex = run.verdict.order ? -1 : 0;
    this.find("all").hidden = !this.find("from").value && !this.find("to").value;
    // A collapsed diagram has no scroll position to keep.
    if (this.layout?.view.height === 0) this.drawing = undefined;
    const before = this.drawing?.layout.run;
    this.arrange(run, { from, to }, 0);
    const wrong = run.operations[culprits(run).at(-1)];
    if (!before && this.dataset.moment) this.reveal(Number(this.dataset.moment));
    else if (wrong && (!before || before.verdict.order)) this.reveal(wrong.begun_ms);
  }

  /**
   * Lays the run out again. The diagram follows the run, unless it is scrolled back or shows the
   * past. Then the time at `anchor`, from 0 (left) to 1 (right), keeps its place.
   * @type {(run: Run, range: { from: number, to: number }, anchor: number) => void}
   */
  arrange(run, { from, to }, anchor) {
    const [area, before] = [this.find("area"), this.drawing];
    const follows = !before || (!this.dataset.moment && before.offset >= before.layout.overflow - 9);
    this.size = Number.parseFloat(getComputedStyle(area).fontSize) / 12;
    const [width, height] = [Math.max(area.clientWidth / this.size, 200), area.clientHeight / this.size];
    this.layout = new Layout(run, { from, to, zoom: this.zoom, width, height });
    const { left, right, overflow, x } = this.layout;
    const place = left + anchor * (right - left);
    area.style.setProperty("--length", `${(width + overflow) * this.size}px`);
    area.scrollLeft = this.size * (follows ? overflow : x(before.time(place)) - place);
    this.paint();
  }

  /** Scrolls to a time if it is out of view. @type {(time: number) => void} */
  reveal(time) {
    const { left, right, x } = this.layout;
    if (time < this.drawing.from || time > this.drawing.to) {
      this.find("area").scrollLeft = this.size * (x(time) - (left + right) / 2);
    }
    this.paint();
  }

  paint() {
    if (!this.layout || !this.isConnected) return;
    const [area, { moment }, { layout, size }] = [this.find("area"), this.dataset, this];
    const cursor = moment ? Number(moment) : layout.run.time_ms;
    // The selection ends when the timeline moves to another moment.
    const item = [layout.items.get(this.selected)].find((it) => moment && Math.abs(it?.time - cursor) < 1);
    this.scrolled = area.scrollLeft;
    this.drawing = new Drawing(layout, this.theme(), { offset: this.scrolled / size, cursor, selected: item?.key });
    const { svg, width, from, to } = this.drawing;
    svg.style.cssText = `width:${width * size}px;height:${layout.height * size}px`;
    svg.ariaHidden = "true";
    area.replaceChildren(svg);
    const about = moment ? `At ${seconds(cursor)}. ${item?.text ?? ""}` : "";
    if (this.find("about").textContent !== about) this.find("about").textContent = about;
    this.find("now").hidden = !moment;
    this.toggleAttribute("data-selected", Boolean(item));
    const band = document.getElementById("timeline-window")?.style;
    band?.setProperty("--from", String(from));
    band?.setProperty("--to", String(to));
  }

  /** Shows the cluster at this time, or the present. @type {(time?: number, key?: string) => void} */
  go(time, key = "") {
    this.selected = key;
    this.dataset.chosen = time === undefined ? "now" : String(Math.round(time * 1e6));
    this.dispatchEvent(new Event("change", { bubbles: true }));
    delete this.dataset.chosen;
    this.paint();
  }

  /** @type {(range: number[]) => void} */
  choose([from, to]) {
    this.zoom = 1;
    this.find("from").value = to ? String(Math.floor(from) / 1000) : "";
    this.find("to").value = to ? String(Math.ceil(to) / 1000) : "";
    this.refresh();
  }

  /** @type {(factor: number) => void} */
  widen(factor) {
    // Zooming out ends when the whole range fits.
    if (!this.layout || (factor < 1 && this.layout.overflow === 0)) return;
    const { left, right, x } = this.drawing;
    const cursor = (x(Number(this.dataset.moment)) - left) / (right - left);
    this.zoom = Math.min(this.zoom * factor, ZOOM_MAX);
    this.arrange(this.layout.run, this.layout.view, this.dataset.moment && cursor > 0 && cursor < 1 ? cursor : 0.5);
  }

  /** @type {(event: PointerEvent) => number} */
  timeAt({ clientX }) {
    const { svg, left, right, time } = this.drawing;
    return time(Math.min(Math.max((clientX - svg.getBoundingClientRect().left) / this.size, left), right));
  }

  /** @type {(event: PointerEvent) => void} */
  press(event) {
    if (!(event.target instanceof SVGElement) || event.button !== 0) return;
    this.dragged = { time: this.timeAt(event), key: event.target.closest("[data-item]")?.getAttribute("data-item") };
  }

  /** Returns the range, unless this is a click. @type {(event: PointerEvent) => number[] | void} */
  drag(event) {
    if (this.dragged === undefined) return undefined;
    const [from, to] = [this.dragged.time, this.timeAt(event)].sort((a, b) => a - b);
    this.band?.remove();
    this.band = this.drawing.mark(from, to);
    return this.drawing.x(to) - this.drawing.x(from) > 12 ? [from, to] : undefined;
  }

  /** @type {(event: PointerEvent) => void} */
  release(event) {
    if (this.dragged === undefined) return;
    const [range, item] = [this.drag(event), this.layout.items.get(this.dragged.key)];
    if (!range) this.go(item?.time ?? this.dragged.time, item?.key);
    else if (event.pointerType !== "touch") this.choose(range);
    this.endDrag();
  }

  endDrag() {
    if (this.dragged !== undefined) this.refresh();
    this.dragged = undefined;
  }

  /** @type {(event: KeyboardEvent) => void} */
  step(event) {
    const [by, items] = [{ ArrowLeft: -1, ArrowRight: 1 }[event.key], [...(this.layout?.items.values() ?? [])]];
    if (!by || items.length === 0) return;
    event.preventDefault();
    event.stopPropagation();
    const at = items.findIndex(({ key }) => key === this.selected);
    const item = items.at(at < 0 ? Math.min(by, 0) : (at + by) % items.length);
    this.go(item.time, item.key);
  }

  save() {
    const { run, view, lanes } = this.layout;
    const layout = new Layout(run, { ...view, width: 960, height: 170 + 46 * lanes.size });
    const shown = layout.operations.map((it) => it.at);
    const isJudged = shown.length > 0 && culprits(run).every((at) => shown.includes(at));
    const drawing = new Drawing(layout, this.theme(true), { extra: layout.overflow });
    const file = drawing.toFile([isJudged ? verdict(run, view) : "", LEGEND]);
    const href = URL.createObjectURL(new Blob([file], { type: "image/svg+xml" }));
    Object.assign(document.createElement("a"), { href, download: "space-time.svg" }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }
}

export default function define() {
  if (!customElements.get("space-time")) customElements.define("space-time", SpaceTime);
}
