// The programs that may follow a `|` in the terminal (web/src/components/terminal_shell.rs).
// They have the frequent options of GNU's programs, and refuse all others.

/**
 * The text in a pipe so far. `code` is the exit code of its writer, or null while it runs.
 * @typedef {{ text: string, code: number | null }} Stream
 * @typedef {(words: string[], input: Stream) => Stream} Filter
 */

/** @type {Record<string, string>} */
const CLASSES = {
  alnum: "a-zA-Z0-9", alpha: "a-zA-Z", blank: " \\t", digit: "0-9", lower: "a-z", space: "\\s",
  upper: "A-Z", xdigit: "0-9a-fA-F",
};

/** @type {(input: Stream) => string[]} */
function linesOf({ text, code }) {
  const lines = text.split("\n");
  return code === null || lines.at(-1) === "" ? lines.slice(0, -1) : lines;
}

/** @type {(lines: (string | number)[], input: Stream, code?: number) => Stream} */
const output = (lines, input, code = 0) => ({
  text: lines.map((line) => `${line}\n`).join(""),
  code: input.code === null ? null : code,
});

/**
 * Returns the values of each option, and the other words as `rest`. In `known`, a colon follows
 * each letter that takes a value.
 * @type {(words: string[], known: string, restMax?: number) => Record<string, string[]>}
 */
function options(words, known, restMax = 0) {
  /** @type {Record<string, string[]>} */
  const found = { rest: [] };
  const left = words.filter((word) => !/^--(line-buffered|color(=.*)?)$/.test(word));
  while (left.length > 0) {
    const word = left.shift();
    if (word === "--" || !/^-./.test(word)) {
      found.rest.push(...(word === "--" ? left.splice(0) : [word]));
      continue;
    }
    for (let at = 1; at < word.length; at += 1) {
      const [letter, hasValue] = [word[at], known.includes(`${word[at]}:`)];
      if (!known.includes(letter)) {
        throw new Error(`this terminal has no ${word}, only -${known.match(/\w/g).join(" -")}`);
      }
      const value = hasValue ? word.slice(at + 1) || left.shift() : "";
      if (value === undefined) throw new Error(`-${letter} needs a value`);
      found[letter] = [...(found[letter] ?? []), value];
      if (hasValue) break;
    }
  }
  if (found.rest.length > restMax) {
    throw new Error(`there is no file ${found.rest[restMax]}; quote text that contains spaces`);
  }
  return found;
}

/** @type {(values: string[] | undefined, usual: number) => number} */
function number(values, usual) {
  if (values && !/^[+-]?\d+$/.test(values.at(-1))) throw new Error(`${values} is not a number`);
  return values ? Number(values.at(-1)) : usual;
}

/**
 * Converts a POSIX expression. In a basic one, `+?|(){}` are operators only after a backslash.
 * @type {(pattern: string, isBasic: boolean) => string}
 */
const translate = (pattern, isBasic) =>
  pattern.replace(/\[\^?\]?(?:\[:\w+:\]|[^\]])*\]|\\.|[+?|(){}]|^\*/g, (part) => {
    if (part[0] === "[") {
      const named = part.slice(1, -1).replaceAll("\\", "\\\\");
      return `[${named.replace(/\[:(\w+):\]|\]/g, (_, name) => CLASSES[name] ?? "\\]")}]`;
    }
    if (/^\\[<>]$/.test(part)) return "\\b";
    if (!isBasic) return part;
    return part.length === 1 ? `\\${part}` : part.replace(/^\\([+?|(){}])/, "$1");
  });

/** @type {Filter} */
function grep(words, input) {
  const given = options(words, "EFPivwxocnqe:m:A:B:C:", words.includes("-e") ? 0 : 1);
  const patterns = (given.e ?? given.rest).flatMap((it) => it.split("\n")).map((it) => {
    if (given.F) return it.replace(/\W/g, "\\$&");
    return given.P ? it.replace(/^(.*)\\K/, "(?<=$1)") : translate(it, !given.E);
  });
  if (patterns.length === 0) throw new Error("the pattern is missing");
  const [before, after] = given.x ? ["^", "$"] : given.w ? ["(?<!\\w)", "(?!\\w)"] : ["", ""];
  const pattern = new RegExp(`${before}(?:${patterns.join("|")})${after}`, given.i ? "gi" : "g");
  const [lines, most] = [linesOf(input), number(given.m, given.q ? 1 : Infinity)];
  const isHit = (/** @type {number} */ at) => lines[at].search(pattern) >= 0 === !given.v;
  const hits = new Set([...lines.keys()].filter(isHit).slice(0, most));
  const [above, below] = [given.B, given.A].map((it) => number(it ?? given.C, 0));
  const shown = [];
  let next = 0;
  for (const hit of given.q || given.c ? [] : hits) {
    if (above + below > 0 && next > 0 && hit - above > next) shown.push("--");
    for (next = Math.max(next, hit - above); next <= hit + below && next < lines.length; next++) {
      const parts = given.o ? (lines[next].match(pattern) ?? []).filter(Boolean) : [lines[next]];
      const prefix = given.n ? `${next + 1}${hits.has(next) ? ":" : "-"}` : "";
      shown.push(...parts.map((part) => prefix + part));
    }
  }
  const read = hits.size === most ? { ...input, code: 0 } : input;
  return output(given.c && read.code !== null ? [hits.size] : shown, read, Number(hits.size === 0));
}

/** @type {(isHead: boolean) => Filter} */
const part = (isHead) => (words, input) => {
  const given = options(words.map((it, at) => (at ? it : it.replace(/^-(?=\d)/, "-n"))), "n:c:");
  const [wanted, count] = [given.c ?? given.n, number(given.c ?? given.n, 10)];
  const all = given.c ? [...input.text] : linesOf(input).map((line) => `${line}\n`);
  const isOver = input.code !== null || (isHead && count >= 0 && all.length >= count);
  const fromEnd = all.length - (isOver ? Math.abs(count) : 0);
  const first = Math.max(0, wanted?.at(-1)[0] === "+" ? count - 1 : fromEnd);
  const kept = isHead ? all.slice(0, count) : all.slice(first);
  return { text: kept.join(""), code: isOver ? 0 : null };
};

/** @type {Filter} */
function wc(words, input) {
  const [given, { text }] = [options(words.length > 0 ? words : ["-lwc"], "lwmc"), input];
  const all = {
    l: text.match(/\n/g), w: text.match(/\S+/g), m: [...text], c: new TextEncoder().encode(text),
  };
  const counts = Object.entries(all).filter(([name]) => given[name]);
  const columns = counts.map(([, it]) => `${it?.length ?? 0}`.padStart(counts.length > 1 ? 7 : 0));
  return output(input.code === null ? [] : [columns.join(" ")], input);
}

/** @type {Filter} */
function cut(words, input) {
  const given = options(words, "d:f:c:");
  const [sign, list] = [given.c ? "" : (given.d?.[0] ?? "\t"), (given.c ?? given.f)?.[0]];
  if (!/^[\d,-]+$/.test(list)) throw new Error("it needs a list such as -f 2 or -c 1-8");
  const ranges = list.split(",").map((range) => range.split("-").map(Number));
  /** @type {(field: string, at: number) => boolean} */
  const isWanted = (_, at) => ranges.some(([from, to = from]) => at + 1 >= from && (!to || at < to));
  /** @type {(line: string) => string} */
  const select = (line) => (line.includes(sign) ? line.split(sign).filter(isWanted).join(sign) : line);
  return output(linesOf(input).map(select), input);
}

/** @type {Filter} */
function awk(words, input) {
  const given = options(words, "F:", 1);
  const program = /^\s*(?:\/(.*)\/)?\s*\{\s*print\s*(\$(\d+|NF)(\s*,\s*\$(\d+|NF))*)[\s;]*\}\s*$/;
  const [, pattern = "", printed] = program.exec(given.rest[0]) ?? [];
  if (!printed) throw new Error("this terminal supports only programs such as '/text/ {print $1, $3}'");
  const sign = given.F?.[0].length > 1 ? new RegExp(given.F[0]) : (given.F?.[0] ?? " ");
  const lines = linesOf(input).filter((line) => line.match(translate(pattern, false)));
  return output(lines.map((line) => {
    const fields = [line, ...(sign === " " ? line.trim().split(/\s+/) : line.split(sign))];
    return printed.match(/\w+/g).map((it) => fields.at(it === "NF" ? -1 : Number(it))).join(" ");
  }), input);
}

/** @type {Record<string, Filter>} */
const FILTERS = {
  grep, wc, cut, awk, head: part(true), tail: part(false),
  egrep: (words, input) => grep(["-E", ...words], input),
};

/**
 * Takes `[the words of each program, the input so far, whether it is complete]`, and returns
 * `[output, error, exit code or null]`, both as JSON.
 * @type {(question: string) => string}
 */
export default function filter(question) {
  const [programs, text, isComplete] = JSON.parse(question);
  let stream = { text, code: isComplete ? 0 : null };
  for (const [name, ...words] of programs) {
    try {
      stream = FILTERS[name](words, stream);
    } catch (error) {
      return JSON.stringify(["", `${name}: ${error.message}\n`, 2]);
    }
  }
  return JSON.stringify([stream.text, "", stream.code]);
}
