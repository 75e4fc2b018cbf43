// Random choices that CORACLE_SEED repeats.
import { createHash } from "node:crypto";

/** Each `stream` has its own sequence, so that concurrent loops do not disturb each other. */
export function randomOf(stream) {
  let count = 0;
  const below = (limit) => {
    const text = `${process.env.CORACLE_SEED ?? 1} ${stream} ${count++}`;
    return createHash("sha256").update(text).digest().readUInt32BE() % limit;
  };
  return { below, pick: (items) => items[below(items.length)] };
}
