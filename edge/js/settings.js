// The settings of a deployment, and the names and addresses of its stores and members.
import { DEFAULT_STORE } from "../../clients/js/name.js";
import { intendedName } from "./spelling.js";

/**
 * @typedef {object} Variables the variables in wrangler.json
 * @property {string} [CORACLE_SECRET]
 * @property {string | number} [CORACLE_MEMBERS]
 * @property {string} [CORACLE_URL]
 * @property {string} [CORACLE_LOCATIONS]
 * @property {string} [CORACLE_JURISDICTION]
 * @property {string} [CORACLE_AUTO_COMPACTION_MODE]
 * @property {string | number} [CORACLE_AUTO_COMPACTION_RETENTION]
 * @property {string | number} [CORACLE_QUOTA_BACKEND_BYTES]
 */

/**
 * @typedef {object} Settings
 * @property {1 | 3} members
 * @property {string} secret
 * @property {string} url
 * @property {string[]} locations one for each member, or none
 * @property {string | undefined} jurisdiction the platform checks its name
 * @property {{ millis: number } | { revisions: number } | null} retention
 * @property {number | undefined} quota in bytes
 */

/** The regions that the platform accepts as hints. */
const LOCATIONS = "wnam enam sam weur eeur apac apac-ne apac-se oc afr me".split(" ");
/** @type {Record<string, string[] | undefined>} The regions that each jurisdiction overlaps. */
const LOCATIONS_WITHIN = {
  eu: ["weur", "eeur"],
  us: ["wnam", "enam"],
  fedramp: ["wnam", "enam"],
  "fedramp-high": ["wnam", "enam"],
};
/** @type {Record<string, number>} */
const MILLIS = { h: 3_600_000, m: 60_000, s: 1_000 };
/** The platform's largest storage limit for an object. */
const QUOTA_BYTES_MAX = 10e9;
/** These concern security or the data's location, so a blank value does not mean unset. */
const NEVER_BLANK = /** @type {const} */ ([
  "CORACLE_SECRET",
  "CORACLE_MEMBERS",
  "CORACLE_JURISDICTION",
  "CORACLE_LOCATIONS",
]);
/** The names whose typos are errors. Those near CORACLE_URL are often an application's own. */
const CHECKED_NAMES = [
  ...NEVER_BLANK,
  "CORACLE_QUOTA_BACKEND_BYTES",
  "CORACLE_AUTO_COMPACTION_MODE",
  "CORACLE_AUTO_COMPACTION_RETENTION",
];
/** The names that need no further check. Each request reads the settings several times. */
const acceptedNames = new Set(CHECKED_NAMES);

/** The settings are invalid. The message names the variable. */
export class SettingsError extends Error {
  /** @param {string} name @param {unknown} value @param {string} expected */
  static ofValue(name, value, expected) {
    return new SettingsError(`${name} is ${JSON.stringify(value)}, but must be ${expected}`);
  }
}

/** @param {Variables} env @returns {Settings} */
export function settingsOf(env) {
  checkNames(env);
  const blank = NEVER_BLANK.find((name) => isBlank(env[name]));
  if (blank) throw new SettingsError(`${blank} is blank: give it a value, or remove it`);
  const count = String(env.CORACLE_MEMBERS ?? 1);
  if (count !== "1" && count !== "3") {
    throw SettingsError.ofValue("CORACLE_MEMBERS", env.CORACLE_MEMBERS, "1 or 3");
  }
  const members = count === "1" ? 1 : 3;
  const jurisdiction = env.CORACLE_JURISDICTION?.toString();
  return {
    members,
    secret: secretOf(env),
    url: urlOf(env),
    locations: locationsOf(env, members, jurisdiction),
    jurisdiction,
    retention: retentionOf(env),
    quota: quotaOf(env),
  };
}

/** @param {unknown} value */
const isBlank = (value) => value === null || (typeof value === "string" && value.trim() === "");

/** Rejects a variable that is nearly a setting. @param {Variables} env */
function checkNames(env) {
  for (const [name, value] of Object.entries(env)) {
    // A binding may have any name, such as CORACLE_MEMBER.
    if (acceptedNames.has(name) || !["string", "number"].includes(typeof value)) continue;
    const intended = intendedName(name, CHECKED_NAMES);
    if (intended) throw new SettingsError(`${name} is not a setting: did you mean ${intended}?`);
    acceptedNames.add(name);
  }
}

/** Its errors are public, and so omit the value. @param {Variables} env */
function secretOf({ CORACLE_SECRET: secret }) {
  if (secret === undefined) return "";
  // A Secrets Store binding is an object, and anyone could guess the string of one.
  if (typeof secret !== "string" && typeof secret !== "number") {
    throw new SettingsError("CORACLE_SECRET must be a string: set it with `wrangler secret put`");
  }
  // A header could not carry any other secret.
  if (/^(?! |Bearer )[ -~]*[!-~]$/.test(`${secret}`)) return `${secret}`;
  const form = 'printable ASCII, without "Bearer " or surrounding spaces';
  throw new SettingsError(`CORACLE_SECRET must be ${form}`);
}

/** Clients send their credentials to the URLs in the member list. @param {Variables} env */
function urlOf(env) {
  const url = String(env.CORACLE_URL || "http://localhost:8787");
  if (/^https?:\/\/[^\s/?#@][^\s?#@]*$/.test(url) && URL.canParse(url)) return url;
  throw new SettingsError("CORACLE_URL must be the Worker's URL, such as https://example.com");
}

/** @param {Variables} env @param {number} members @param {string | undefined} jurisdiction */
function locationsOf({ CORACLE_LOCATIONS: value }, members, jurisdiction) {
  if (value === undefined) return [];
  const locations = String(value).match(/[^\s,]+/g) ?? [];
  const within = LOCATIONS_WITHIN[jurisdiction ?? ""];
  const allowed = within ?? LOCATIONS;
  const areAllowed = locations.every((location) => allowed.includes(location));
  if (areAllowed && locations.length === members) return locations;
  const reason = within ? `, because CORACLE_JURISDICTION is ${jurisdiction}` : "";
  const expected = `${members} of ${allowed.join(", ")}, one for each member${reason}`;
  throw SettingsError.ofValue("CORACLE_LOCATIONS", value, expected);
}

/** As in etcd, 0 selects the default. @param {Variables} env */
function quotaOf({ CORACLE_QUOTA_BACKEND_BYTES: value }) {
  const text = String(value ?? "");
  if (/^\d*$/.test(text) && Number(text) <= QUOTA_BYTES_MAX) return Number(text) || undefined;
  const expected = `a number of bytes up to ${QUOTA_BYTES_MAX}`;
  throw SettingsError.ofValue("CORACLE_QUOTA_BACKEND_BYTES", value, expected);
}

/** As etcd's flags: a duration, or a number of hours or revisions. @param {Variables} env */
function retentionOf(env) {
  const mode = env.CORACLE_AUTO_COMPACTION_MODE || "periodic";
  const text = String(env.CORACLE_AUTO_COMPACTION_RETENTION ?? "") || "0";
  if (mode !== "periodic" && mode !== "revision") {
    throw SettingsError.ofValue("CORACLE_AUTO_COMPACTION_MODE", mode, "periodic or revision");
  }
  const isNumber = /^\d{1,9}$/.test(text);
  if (!isNumber && (mode === "revision" || !/^(\d{1,9}[hms])+$/.test(text))) {
    const expected = mode === "revision" ? "a number" : "a duration such as 1h30m";
    throw SettingsError.ofValue("CORACLE_AUTO_COMPACTION_RETENTION", text, expected);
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
