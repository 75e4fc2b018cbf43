// The element <space-time>: the diagram of the run, its verdict and its controls.
//
// The page sets `data-version` when the run has changed, `data-since` to the beginning of the step,
// and `data-moment` while it shows an earlier time. The element asks for another time with
// `data-chosen` and the event `change` (web/src/pictures/diagram.rs).

import { Drawing, culprits, describe, nameOf, seconds } from "./diagram-svg.js";

/** The least pause between two drawings, in milliseconds. */
const PAUSE_MS = 120;
const LEGEND = "Time runs to the right, and is shortened in the shaded strips. " +
  "Dashed arrows are answers, and small ticks are heartbeats. " +
  "A lost message ends with × before its receiver. A hatched node is cut off, down or paused. " +
  "Probes, and repetitions of a lost message, are omitted.";
const CONTENT = `
  <div class="diagram-bar">
    <p data-testid="diagram-verdict" tabindex="0"></p>
    <button data-testid="diagram-now" class="primary" hidden>Back to now</button>
    <button data-testid="diagram-open" class="diagram-open" aria-expanded="false">Diagram</button>
    <details>
      <summary data-testid="diagram-tools">Legend, save</summary>
      <form>
        <p>${LEGEND} Drag over the diagram to choose a stretch.</p>
        <label>From <input data-testid="diagram-from" type="number" min="0" step="any"> s</label>
        <label>to <input data-testid="diagram-to" type="number" min="0" step="any"> s</label>
        <button type="button" data-testid="diagram-all">Whole run</button>
        <button type="button" data-testid="diagram-out">Narrower</button>
        <button type="button" data-testid="diagram-in">Wider</button>
        <button type="button" data-testid="diagram-save">Save as SVG</button>
      </form>
    </details>
  </div>
  <div class="diagram-area" data-testid="diagram-area" tabindex="0" role="application"
    aria-label="Space-time diagram. The left and right arrow keys go through its events."></div>
  <p data-testid="diagram-about" role="status"></p>`;

/**
 * The time at which a drawing from `from` must begin to have the evidence for a wrong operation.
 * @type {(run: Run, from: number) => number}
 */
function withEvidence(run, from) {
  const found = culprits(run).map((at) => run.operations[at]);
  return found.at(-1)?.ended_ms >= from ? Math.min(from, ...found.map((it) => it.begun_ms)) : from;
}

/**
 * It names only operations in the stretch that is drawn.
 * @type {(run: Run, stretch: { from: number, to: number }) => string}
 */
function verdict(run, { from, to }) {
  const { order, missed, reused } = run.verdict;
  if (order?.length === 0) return "";
  if (order) {
    const scope = run.omitted_operations > 0 ? ` in the last ${run.operations.length} operations` : "";
    return `✓ Linearizable${scope}: the numbers are an order that explains all answers.`;
  }
  const found = culprits(run).map((at) => run.operations[at]);
  if (found.some((it) => (it.ended_ms ?? Infinity) < from || it.begun_ms > to)) {
    return "✗ Not linearizable, because of an operation outside this stretch of the run.";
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
  /** The last scroll position of the previous drawing. */
  end = 0;
  /** The key of the selected item. */
  selected = "";
  /** @type {Drawing | undefined} */
  drawing;
  /** The time at which a drag began. @type {number | undefined} */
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
    this.querySelector("form").onchange = () => this.refresh();
    this.find("now").onclick = () => {
      this.go();
      area.focus();
    };
    this.find("open").onclick = () => {
      this.find("open").ariaExpanded = String(this.toggleAttribute("data-open"));
    };
    this.find("all").onclick = () => this.choose([]);
    this.find("in").onclick = () => this.widen(1.5);
    this.find("out").onclick = () => this.widen(1 / 1.5);
    this.find("save").onclick = () => this.save();
  }

  disconnectedCallback() {
    this.sizes.disconnect();
  }

  attributeChangedCallback() {
    this.refresh();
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
      const from = this.bound("from", this.drawing ? withEvidence(this.drawing.run, since) : since);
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
    // The chosen stretch belongs to an earlier run.
    if (run.time_ms < this.drawing?.run.time_ms) this.choose([]);
    const [area, { moment }] = [this.find("area"), this.dataset];
    const to = Math.min(end, run.time_ms);
    const from = Math.min(to, Math.max(wanted, run.kept_from_ms, run.messages_from_ms));
    const hasBars = run.operations.some((it) => it.begun_ms >= from) || !run.verdict.order;
    const cut = from > wanted ? ` Too many messages: it begins at ${seconds(from)}.` : "";
    const text = hasBars && verdict(run, { from, to });
    this.find("verdict").textContent = (text || "The run over time. A click in it shows that moment.") + cut;
    this.find("verdict").dataset.linearizable = String(Boolean(run.verdict.order));
    this.find("now").hidden = !moment;
    const { scrollLeft, clientWidth, clientHeight } = area;
    // On a projector, the page's font is larger.
    const size = Number.parseFloat(getComputedStyle(area).fontSize) / 12;
    const view = { from, to, zoom: this.zoom, width: clientWidth / size, height: clientHeight / size };
    this.drawing = new Drawing(run, view, (name) => `var(--${name})`);
    const { items } = this.drawing;
    this.drawing.showIn(area, size);
    // The diagram follows the run, unless the visitor has scrolled back.
    const follows = !moment && scrollLeft >= Math.min(this.end, area.scrollWidth - clientWidth) - 9;
    this.end = area.scrollWidth - clientWidth;
    area.scrollLeft = follows ? this.end : scrollLeft;
    const item = moment ? items.find(({ key }) => key === this.selected) : undefined;
    item?.element.setAttribute("stroke-width", "3");
    const about = moment ? `At ${seconds(Number(moment))}. ${item?.text ?? ""}` : "";
    if (this.find("about").textContent !== about) this.find("about").textContent = about;
    if (moment) this.drawing.mark(Number(moment), Number(moment));
  }

  /** Shows the cluster at this time, or the present. @type {(time?: number, key?: string) => void} */
  go(time, key = "") {
    this.selected = key;
    this.dataset.chosen = time === undefined ? "now" : String(Math.round(time * 1e6));
    this.dispatchEvent(new Event("change", { bubbles: true }));
    delete this.dataset.chosen;
    this.refresh();
  }

  /** @type {(stretch: number[]) => void} */
  choose([from, to]) {
    this.find("from").value = to ? String(Math.floor(from) / 1000) : "";
    this.find("to").value = to ? String(Math.ceil(to) / 1000) : "";
    this.refresh();
  }

  /** @type {(factor: number) => void} */
  widen(factor) {
    this.zoom = Math.min(Math.max(this.zoom * factor, 0.1), 12);
    this.refresh();
  }

  /** @type {(event: PointerEvent) => number} */
  timeAt({ clientX }) {
    const { left, width } = this.drawing.svg.getBoundingClientRect();
    return this.drawing.time(((clientX - left) / width) * this.drawing.width);
  }

  /** @type {(event: PointerEvent) => void} */
  press(event) {
    if (event.target instanceof SVGElement && event.button === 0) this.dragged = this.timeAt(event);
  }

  /** Returns the stretch, unless this is a click. @type {(event: PointerEvent) => number[] | void} */
  drag(event) {
    if (this.dragged === undefined) return undefined;
    const [from, to] = [this.dragged, this.timeAt(event)].sort((a, b) => a - b);
    this.band?.remove();
    this.band = this.drawing.mark(from, to);
    return this.drawing.x(to) - this.drawing.x(from) > 12 ? [from, to] : undefined;
  }

  /** @type {(event: PointerEvent) => void} */
  release(event) {
    if (this.dragged === undefined) return;
    const stretch = this.drag(event);
    const item = this.drawing.items.find(({ element }) => event.composedPath().includes(element));
    if (!stretch) this.go(item?.time ?? this.dragged, item?.key);
    else if (event.pointerType !== "touch") {
      this.choose(stretch);
      this.querySelector("details").open = true;
    }
    this.endDrag();
  }

  endDrag() {
    if (this.dragged !== undefined) this.refresh();
    this.dragged = undefined;
  }

  /** @type {(event: KeyboardEvent) => void} */
  step(event) {
    const [by, items] = [{ ArrowLeft: -1, ArrowRight: 1 }[event.key], this.drawing?.items];
    if (!by || !items?.length) return;
    event.preventDefault();
    event.stopPropagation();
    const at = items.findIndex(({ key }) => key === this.selected);
    const item = items.at(at < 0 ? Math.min(by, 0) : (at + by) % items.length);
    item.element.scrollIntoView({ block: "nearest", inline: "center" });
    this.go(item.time, item.key);
  }

  save() {
    const [{ run, view, lines }, style] = [this.drawing, getComputedStyle(this)];
    const slide = { ...view, width: 960, height: 40 + 70 * lines.size };
    const drawing = new Drawing(run, slide, (name) => style.getPropertyValue(`--${name}`).trim());
    const shown = drawing.operations.map(([at]) => at);
    const isJudged = shown.length > 0 && culprits(run).every((at) => shown.includes(at));
    const file = drawing.toFile([isJudged ? verdict(run, view) : "", LEGEND]);
    const href = URL.createObjectURL(new Blob([file], { type: "image/svg+xml" }));
    Object.assign(document.createElement("a"), { href, download: "space-time.svg" }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }
}

export default function define() {
  if (!customElements.get("space-time")) customElements.define("space-time", SpaceTime);
}
