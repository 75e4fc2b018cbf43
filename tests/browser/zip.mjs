// Writes a ZIP as learning platforms stream it: the local headers have no sizes, and the central
// directory has them in ZIP64 fields.
import { gzipSync } from "node:zlib";

const UTF8_AND_DESCRIPTOR = 0x0808;
const DEFLATE = 8;
const IN_ZIP64 = 0xffffffff;

/// Little-endian numbers of `size` bytes each.
const numbers = (size, ...values) =>
  Buffer.concat(values.map((value) => {
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64LE(BigInt(value));
    return bytes.subarray(0, size);
  }));

/// The packed form of a text or a buffer. gzip has the same stream and checksum as ZIP.
export function packed(content) {
  const gzip = gzipSync(content);
  return { data: gzip.subarray(10, -8), checksum: gzip.readUInt32LE(gzip.length - 8), size: Buffer.byteLength(content) };
}

/// `files` has a result of `packed` for each path.
export function zip(files) {
  const entries = [];
  const directory = [];
  let offset = 0;
  for (const [path, { data, checksum, size }] of Object.entries(files)) {
    const name = Buffer.from(path);
    const kind = numbers(2, 45, UTF8_AND_DESCRIPTOR, DEFLATE, 0, 0);
    const header = [numbers(4, 0x04034b50), kind, numbers(4, 0, 0, 0), numbers(2, name.length, 0), name];
    const descriptor = [numbers(4, 0x08074b50, checksum), numbers(8, data.length, size)];
    const extra = Buffer.concat([numbers(2, 1, 16), numbers(8, size, data.length)]);
    directory.push(numbers(4, 0x02014b50), numbers(2, 45), kind, numbers(4, checksum, IN_ZIP64, IN_ZIP64));
    directory.push(numbers(2, name.length, extra.length, 0, 0, 0), numbers(4, 0, offset), name, extra);
    entries.push(Buffer.concat([...header, data, ...descriptor]));
    offset += entries.at(-1).length;
  }
  const listed = Buffer.concat(directory);
  const end = [numbers(4, 0x06054b50), numbers(2, 0, 0, entries.length, entries.length), numbers(4, listed.length, offset)];
  return Buffer.concat([...entries, listed, ...end, numbers(2, 0)]);
}
