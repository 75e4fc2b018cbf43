// The member's rows in the database of a Durable Object.

const TABLES = {
  pages: "(id INTEGER PRIMARY KEY, data BLOB NOT NULL)",
  files: "(name TEXT PRIMARY KEY, number INTEGER, length INTEGER)",
  // With a row ID, each write would also write a row of an index.
  notes: "(name TEXT PRIMARY KEY, data BLOB NOT NULL) WITHOUT ROWID",
};
/** Sorts after every character of a note's name. */
const AFTER = "~";

/** Whether a member has run in this object. @param {SqlStorage} sql */
export const hasRows = (sql) =>
  sql.exec("SELECT name FROM sqlite_master WHERE name = 'files'").toArray().length > 0;

/** Reads one of the member's notes without the member.
 * @param {SqlStorage} sql @param {string} name */
export function readNote(sql, name) {
  try {
    const [row] = sql.exec("SELECT data FROM notes WHERE name = ?", name).toArray();
    return row && new Uint8Array(/** @type {ArrayBuffer} */ (row.data));
  } catch (error) {
    // Looking the table up first would read more billed rows.
    if (String(error).includes("no such table")) return undefined;
    throw error;
  }
}

/**
 * A table is created by its first write, so that a refused request leaves no stored object behind.
 * @param {SqlStorage} sql @returns {import("./glue.js").Rows}
 */
export function sqlRows(sql) {
  const listed = sql.exec("SELECT name FROM sqlite_master WHERE type = 'table'").toArray();
  const tables = new Set(listed.map(({ name }) => name));
  /** @type {(table: keyof typeof TABLES, query: string, ...values: unknown[]) => any[]} */
  const run = (table, query, ...values) =>
    tables.has(table) ? sql.exec(query, ...values).toArray() : [];
  /** @type {(table: keyof typeof TABLES, ...values: unknown[]) => void} */
  const write = (table, ...values) => {
    if (!tables.has(table)) sql.exec(`CREATE TABLE IF NOT EXISTS ${table} ${TABLES[table]}`);
    tables.add(table);
    sql.exec(`INSERT OR REPLACE INTO ${table} VALUES (${values.map(() => "?")})`, ...values);
  };
  const withPrefix = "FROM notes WHERE name >= ? AND name < ?";
  return {
    readPage(id, page) {
      const [row] = run("pages", "SELECT data FROM pages WHERE id = ?", id);
      if (row) page.set(new Uint8Array(row.data));
    },
    writePage: (id, data) => write("pages", id, data.slice()),
    removePages: (first, end) =>
      void run("pages", "DELETE FROM pages WHERE id >= ? AND id < ?", first, end),
    files: () => JSON.stringify(run("files", "SELECT * FROM files")),
    writeFile: (name, number, length) => write("files", name, number, length),
    removeFile: (name) => void run("files", "DELETE FROM files WHERE name = ?", name),
    readNote(name) {
      const [row] = run("notes", "SELECT data FROM notes WHERE name = ?", name);
      return row && new Uint8Array(row.data);
    },
    writeNote: (name, data) => write("notes", name, data.slice()),
    noteNames: (prefix) =>
      run("notes", `SELECT name ${withPrefix}`, prefix, prefix + AFTER).map(({ name }) => name),
    removeNotes: (prefix) => void run("notes", `DELETE ${withPrefix}`, prefix, prefix + AFTER),
  };
}
