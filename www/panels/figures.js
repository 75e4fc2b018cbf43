// Writes numbers, times and callers for the charts and the list of clients.
import { localTime } from "./parts.js";

const [WHOLE, TENTHS] = [0, 1].map(
  (maximumFractionDigits) => new Intl.NumberFormat("en", { maximumFractionDigits }),
);

/** @type {(value: number) => string} */
export const number = (value) => (value < 10 ? TENTHS : WHOLE).format(value);

/** @type {(bytes: number) => string} */
export function size(bytes) {
  const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), 4);
  return `${number(bytes / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB"][power]}`;
}

/** @type {(millis: number) => string} */
export const millis = (time) => (time < 1000 ? `${number(time)} ms` : `${number(time / 1000)} s`);

/**
 * A time in the browser's time zone, with its date unless that is today.
 * @type {(millis: number) => string}
 */
export const clock = (time) =>
  localTime(time / 1000).replace(localTime(Date.now() / 1000).slice(0, 11), "");

/** @type {(who: Who) => string} */
export function caller({ user, certificate, address }) {
  const names = [user && `user ${user}`, certificate && `certificate ${certificate}`];
  return [names.filter(Boolean).join(", "), address].filter(Boolean).join(" at ");
}
