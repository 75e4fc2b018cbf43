// Lists users with their roles, and roles with their permissions, and changes them.
import { typed } from "../values/bytes.js";
import {
  box,
  button,
  faint,
  field,
  fill,
  form,
  input,
  keyName,
  latest,
  make,
  row,
  stack,
  status,
} from "./parts.js";

/**
 * @typedef {{ access: number, key: string, range_end: string }} Grant
 * @typedef {(request: object, done: string) => Promise<void>} Change
 */

const ACCESS = ["read", "write", "read and write"];
const DISABLED =
  "Authentication is off, so every client may do everything. To turn it on, add the user root " +
  "with the role root, and run: coracle ctl auth enable";

/** @type {(host: Host, session: { auth_enabled: boolean, can_write: boolean }) => Promise<void>} */
export default function show(host, { auth_enabled, can_write }) {
  const [lists, outcome] = [stack(), Object.assign(status(), { tabIndex: -1 })];
  const run = latest({ ...host, element: lists });
  /** @type {Change} */
  const change = async (request, done) => {
    const place = document.activeElement.closest("[data-testid^=list-]")?.ariaLabel;
    await host.call("manage", request);
    await load();
    outcome.textContent = done;
    const headings = [...lists.querySelectorAll("h2")];
    headings.find((it) => it.textContent === place)?.focus({ preventScroll: true });
  };
  const load = () =>
    run(async ({ call }) => {
      const { is_admin, users, roles, has_more } = await call("accounts", { text: text.value });
      const may = can_write && is_admin && change;
      const names = [...new Set([...roles.map(([name]) => name), "root"])];
      const list = (items) => (items.length > 0 ? make("ul", {}, ...items) : faint("None."));
      const boxes = [
        box("Users", "list-users", list(users.map((it) => user(it, may))), may && newUser(may)),
        box("Roles", "list-roles", list(roles.map((it) => role(it, may))), may && newRole(may)),
      ];
      fill(
        lists,
        !is_admin && faint("These are your own rights. Only the role root sees and changes all."),
        !can_write && faint("This console is read-only. --console-write permits changes."),
        has_more && faint("Only the first 100 names are listed. Search to find others."),
        make("div", { className: "accounts" }, ...boxes),
        make("datalist", { id: "role-names" }, ...names.map((value) => make("option", { value }))),
      );
    });
  const ariaLabel = "Search users and roles";
  const text = input({ type: "search", ariaLabel, placeholder: ariaLabel, oninput: load });
  const note = !auth_enabled && make("p", { className: "warning" }, DISABLED);
  fill(host.element, note, row(text, outcome), lists);
  return load();
}

/** @type {(required: boolean) => HTMLInputElement} */
const password = (required) => input({ type: "password", autocomplete: "new-password", required });

/** @type {(change: Change) => HTMLElement} */
function newUser(change) {
  const [name, secret] = [input({ required: true }), password(false)];
  return form("Add user", "add-user", [field("Name", name), field("Password", secret)], () => {
    const question = "Without a password, this user needs a client certificate. Add it?";
    const add_user = { user: name.value, password: secret.value };
    return (secret.value || confirm(question)) && change({ add_user }, `Added ${name.value}.`);
  });
}

/** @type {(change: Change) => HTMLElement} */
function newRole(change) {
  const name = input({ required: true });
  const add = () => change({ add_role: { role: name.value } }, `Added ${name.value}.`);
  return form("Add role", "add-role", [field("Name", name)], add);
}

/**
 * A button that asks before it deletes or revokes something.
 * @type {(change: Change, verb: string, what: string, request: object) => HTMLElement}
 */
function removal(change, verb, what, request) {
  if (!change) return undefined;
  const remove = () => confirm(`${verb} ${what}?`) && change(request, `${verb}d ${what}.`);
  const ariaLabel = `${verb} ${what}`;
  return Object.assign(button(verb, verb.toLowerCase(), remove), { ariaLabel });
}

/**
 * A user or a role. Its `forms` open with a button each, if it can be removed.
 * @type {(name: string, rows: Node[], forms: Record<string, Node>, remove?: Node) => HTMLElement}
 */
function entry(name, rows, forms, remove) {
  const open = stack();
  const buttons = Object.entries(remove ? forms : {}).map(([label, form]) =>
    button(label, "open-form", () => {
      fill(open, !form.isConnected && form);
      open.querySelector("input")?.focus();
    }),
  );
  const head = row(make("strong", {}, name), ...buttons, remove);
  return make("li", { className: "stack" }, head, ...rows, open);
}

/** @type {(account: [string, string[]], change: Change) => HTMLElement} */
function user([user, roles], change) {
  const [name, secret] = [input({ required: true }), password(true)];
  name.setAttribute("list", "role-names");
  const grant = () => change({ grant_role: { user, role: name.value } }, "Granted the role.");
  const set = () => change({ set_password: { user, password: secret.value } }, "Set the password.");
  const forms = {
    "Grant a role": form("Grant", "grant-role", [field("Role", name)], grant),
    "Change password": form("Set", "set-password", [field("New password", secret)], set),
  };
  const rows = roles.map((role) => {
    const what = `the role ${role} of ${user}`;
    return row(
      `has the role ${role}`,
      removal(change, "Revoke", what, { revoke_role: { user, role } }),
    );
  });
  const remove = removal(change, "Delete", `the user ${user}`, { delete_user: { user } });
  return entry(user, rows.length > 0 ? rows : [faint("has no role")], forms, remove);
}

/** @type {(prefix: Bytes) => Bytes} */
function endOfPrefix(prefix) {
  const last = [...prefix].findLastIndex((byte) => byte !== "\xff");
  return last < 0 ? "\0" : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** @type {(grant: Grant) => (Node | string)[]} */
function keysOf(grant) {
  const [key, end] = [atob(grant.key), atob(grant.range_end)];
  if (end === "") return ["the key ", keyName(key)];
  if (end === "\0") return key <= "\0" ? ["all keys"] : ["all keys from ", keyName(key)];
  if (end === endOfPrefix(key)) return ["the prefix ", keyName(key)];
  return ["the keys from ", keyName(key), " to before ", keyName(end)];
}

/** @type {(account: [string, Grant[]], change: Change) => HTMLElement} */
function role([role, grants], change) {
  const select = (names) => make("select", {}, ...names.map((name) => make("option", {}, name)));
  const [access, extent] = [ACCESS, ["the prefix", "the key", "all keys"]].map(select);
  const name = input({ className: "bytes", required: true });
  extent.onchange = () => {
    name.disabled = extent.value === "all keys";
  };
  const add = () => {
    const key = name.disabled ? "" : typed(name.value);
    const range_end = extent.value === "the key" ? "" : btoa(endOfPrefix(key));
    const grant = { access: access.selectedIndex, key: btoa(key || "\0"), range_end };
    return change({ grant_permission: { role, grant } }, "Granted the permission.");
  };
  const fields = [field("Access", access), field("To", extent), field("Prefix or key", name)];
  const rows = grants.map((grant) => {
    const right = make("span", {}, `${ACCESS[grant.access]} `, ...keysOf(grant));
    const what = `the right of ${role} to ${right.textContent}`;
    right.prepend("may ");
    return row(right, removal(change, "Revoke", what, { revoke_permission: { role, grant } }));
  });
  const remove = removal(change, "Delete", `the role ${role}`, { delete_role: { role } });
  if (role === "root") return entry(role, [faint("may do everything")], {}, remove);
  const forms = { "Grant a permission": form("Grant", "grant-permission", fields, add) };
  return entry(role, rows.length > 0 ? rows : [faint("has no permission")], forms, remove);
}
