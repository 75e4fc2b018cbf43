// The settings of a deployment, and the names and addresses of its stores and members.
import { DEFAULT_STORE } from "./client/name.js";

/**
 * @typedef {object} Variables the variables in wrangler.json
 * @property {string} [CORACLE_SECRET]
 * @property {string | number} [CORACLE_MEMBERS]
 * @property {string} [CORACLE_URL]
 * @property {string} [CORACLE_LOCATIONS]
 * @property {string} [CORACLE_JURISDICTION]
 * @property {string} [CORACLE_AUTO_COMPACTION_MODE]
 * @property {string | number} [CORACLE_AUTO_COMPACTION_RETENTION]
 */

/**
 * @typedef {object} Settings
 * @property {1 | 3} members
 * @property {string} secret
 * @property {string} url
 * @property {string[]} locations one for each member, or none
 * @property {string | undefined} jurisdiction the platform checks its name
 * @property {{ millis: number } | { revisions: number } | null} retention
 */

/** The regions that the platform accepts as hints. */
const LOCATIONS = ["wnam", "enam", "sam", "weur", "eeur", "apac", "oc", "afr", "me"];
/** @type {Record<string, number>} */
const MILLIS = { h: 3_600_000, m: 60_000, s: 1_000 };

/** A variable has a value that it must not have. */
export class SettingsError extends Error {
  /** @param {string} name @param {unknown} value @param {string} expected */
  constructor(name, value, expected) {
    super(`${name} is ${JSON.stringify(value)}, but must be ${expected}`);
  }
}

/** @param {Variables} env @returns {Settings} */
export function settingsOf(env) {
  const members = Number(String(env.CORACLE_MEMBERS ?? "") || 1);
  if (members !== 1 && members !== 3) {
    throw new SettingsError("CORACLE_MEMBERS", env.CORACLE_MEMBERS, "1 or 3");
  }
  const locations = String(env.CORACLE_LOCATIONS ?? "").match(/[^\s,]+/g) ?? [];
  const isKnown = locations.every((location) => LOCATIONS.includes(location.split("-")[0]));
  if (!isKnown || (locations.length > 0 && locations.length !== members)) {
    const expected = `${members} of ${LOCATIONS.join(", ")}, one for each member`;
    throw new SettingsError("CORACLE_LOCATIONS", env.CORACLE_LOCATIONS, expected);
  }
  return {
    members,
    secret: String(env.CORACLE_SECRET ?? ""),
    url: String(env.CORACLE_URL ?? "http://localhost:8787"),
    locations,
    jurisdiction: String(env.CORACLE_JURISDICTION ?? "") || undefined,
    retention: retentionOf(env),
  };
}

/** As etcd's flags: a duration, or a number of hours or revisions. @param {Variables} env */
function retentionOf(env) {
  const mode = env.CORACLE_AUTO_COMPACTION_MODE || "periodic";
  const text = String(env.CORACLE_AUTO_COMPACTION_RETENTION ?? "") || "0";
  if (mode !== "periodic" && mode !== "revision") {
    throw new SettingsError("CORACLE_AUTO_COMPACTION_MODE", mode, "periodic or revision");
  }
  const isNumber = /^\d{1,9}$/.test(text);
  if (!isNumber && (mode === "revision" || !/^(\d{1,9}[hms])+$/.test(text))) {
    const expected = mode === "revision" ? "a number" : "a duration such as 1h30m";
    throw new SettingsError("CORACLE_AUTO_COMPACTION_RETENTION", text, expected);
  }
  if (mode === "revision") return Number(text) > 0 ? { revisions: Number(text) } : null;
  const parts = [...(isNumber ? `${text}h` : text).matchAll(/(\d+)(\w)/g)];
  const millis = parts.reduce((sum, [, count, unit]) => sum + Number(count) * MILLIS[unit], 0);
  return millis > 0 ? { millis } : null;
}

/**
 * The name of a member's object. One member and three have different names, so that they are
 * separate stores with their own data.
 * @param {string} store @param {number} number @param {number} members
 */
export function objectName(store, number, members) {
  if (members === 1) return store;
  return `${store === DEFAULT_STORE ? "" : `${store}/`}member-${number}-of-3`;
}

/** The store and number of one of three members; undefined for any other object.
 * @param {string} name */
export function memberOf(name) {
  const [, store = DEFAULT_STORE, number] = /^(?:(.+)\/)?member-([123])-of-3$/s.exec(name) ?? [];
  return number === undefined ? undefined : { store, number: Number(number) };
}

/** The address of a member. @param {Settings} settings @param {string} store @param {number} number */
export function clientUrl({ url, members }, store, number) {
  const ofStore = store === DEFAULT_STORE ? "" : `/store/${encodeURIComponent(store)}`;
  const path = ofStore + (members === 1 ? "" : `/member/${number}`);
  return path === "" ? url : url.replace(/\/+$/, "") + path;
}

/** Splits `[/store/NAME][/member/NUMBER]/PATH`. The name is still encoded. @param {URL} url */
export function parsePath({ pathname, searchParams }) {
  const [, store, member, path = "/"] =
    /^(?:\/store\/([^/]+))?(?:\/member\/([^/]+))?(\/.*)?$/.exec(pathname) ?? [];
  return { store, member: member ?? searchParams.get("member") ?? undefined, path };
}
