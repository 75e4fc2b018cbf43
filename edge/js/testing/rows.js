// A member's rows in memory.

/** @returns {import("../glue.js").Rows} */
export function memoryRows() {
  /** @type {Map<number, Uint8Array>} */
  const pages = new Map();
  /** @type {Map<string, object>} */
  const files = new Map();
  /** @type {Map<string, Uint8Array>} */
  const notes = new Map();
  /** @param {string} prefix */
  const noteNames = (prefix) => [...notes.keys()].filter((name) => name.startsWith(prefix));
  return {
    readPage: (id, page) => page.set(pages.get(id) ?? []),
    writePage: (id, data) => void pages.set(id, data.slice()),
    removePages(first, end) {
      if (end === first + 1) return void pages.delete(first);
      for (const id of pages.keys()) if (id >= first && id < end) pages.delete(id);
    },
    files: () => JSON.stringify([...files.values()]),
    writeFile: (name, number, length) => void files.set(name, { name, number, length }),
    removeFile: (name) => void files.delete(name),
    readNote: (name) => notes.get(name),
    writeNote: (name, data) => void notes.set(name, data.slice()),
    noteNames,
    removeNotes(prefix) {
      for (const name of noteNames(prefix)) notes.delete(name);
    },
  };
}
