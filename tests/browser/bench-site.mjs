// Serves a built site to the benchmark, compressed with brotli, at full speed or over a slow line.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { brotliCompress } from "node:zlib";

/// The visitor's connection: 10 Mbit/s, and the milliseconds between a request and its answer.
export const BYTES_PER_SECOND = 10_000_000 / 8;
export const LATENCY_MS = 40;
/// Answers take turns on the line with pieces of this size.
const PIECE_BYTES = 8_192;
/// A timer may end this many milliseconds late without the line counting as idle meanwhile.
const LATE_MS = 5;
const MEDIA_TYPES = {
  ".css": "text/css", ".html": "text/html; charset=utf-8", ".js": "text/javascript",
  ".svg": "image/svg+xml", ".wasm": "application/wasm",
};

/** @typedef {Map<string, { raw: number, body: Buffer }>} Files */

/**
 * The files of the offline copy, each with its size and its compressed content.
 * @type {(folder: string) => Promise<Files>}
 */
async function siteFiles(folder) {
  const listed = JSON.parse(await readFile(join(folder, "files.json"), "utf8"));
  const files = new Map();
  for (const name of [...Object.keys(listed), "files.json"].sort()) {
    const raw = await readFile(join(folder, name));
    files.set(name, { raw: raw.length, body: await promisify(brotliCompress)(raw) });
  }
  return files;
}

/** @typedef {(response: import("node:http").ServerResponse, body: Buffer) => unknown} Send */

/**
 * One line for all answers. Unlike Chromium's emulation, it also slows down the service worker.
 * @type {() => Send}
 */
function slowLine() {
  let busyUntil = 0;
  return async (response, body) => {
    await sleep(LATENCY_MS);
    for (let start = 0; start < body.length && !response.destroyed; start += PIECE_BYTES) {
      const piece = body.subarray(start, start + PIECE_BYTES);
      const begins = Math.max(busyUntil, performance.now() - LATE_MS);
      busyUntil = begins + (piece.length * 1000) / BYTES_PER_SECOND;
      await sleep(Math.max(0, busyUntil - performance.now()));
      response.write(piece);
    }
    response.end();
  };
}

/**
 * Serves the files on a free port, and returns the address.
 * @type {(files: Files, send: Send) => Promise<string>}
 */
async function serve(files, send) {
  const server = createServer((request, response) => {
    const name = new URL(request.url, "http://site").pathname.slice(1) || "index.html";
    const file = files.get(name);
    if (!file) return response.writeHead(404).end();
    response.writeHead(200, {
      "content-type": MEDIA_TYPES[extname(name)] ?? "text/plain",
      "content-encoding": "br",
      "content-length": file.body.length,
      "cache-control": "max-age=3600",
    });
    send(response, file.body);
  });
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  return `http://127.0.0.1:${server.address().port}/`;
}

/** @typedef {{ name: string, files: Files, address: string, slowAddress: string }} Site */

/** @type {(built: { name: string, folder: string }) => Promise<Site>} */
export async function serveSite({ name, folder }) {
  const files = await siteFiles(folder);
  const address = await serve(files, (response, body) => response.end(body));
  return { name, files, address, slowAddress: await serve(files, slowLine()) };
}
