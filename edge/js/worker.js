// The Worker that receives the requests, and the Durable Object that runs a member.
import { DurableObject } from "cloudflare:workers";
import { DEFAULT_STORE } from "../../clients/js/name.js";
import module from "./coracle.wasm";
import { Deletion, isDeletion, refusalOfDeletion } from "./deletion.js";
import { CORS, UNAVAILABLE, errorResponse, isSocket, serve } from "./http.js";
import { Identity } from "./identity.js";
import { Tenant } from "./isolate.js";
import { Layouts, USAGE_QUESTION } from "./layouts.js";
import { Peers, TICKET, unknownTicket } from "./peers.js";
import { forward, namespaceOf, refusalOfName, stubOf } from "./routing.js";
import { hasRows, sqlRows } from "./rows.js";
import { Runner } from "./runner.js";
import {
  SettingsError,
  clientUrl,
  memberOf,
  objectName,
  parsePath,
  settingsOf,
} from "./settings.js";
import { Sockets, close } from "./sockets.js";

/** @typedef {import("./settings.js").Variables & { MEMBER: DurableObjectNamespace<Member> }} Env */

/** The platform removes an object from memory after one or two minutes without a request. An alarm
 * counts as one. */
const AWAKE_ALARM_MILLIS = 30_000;
/** A single member needs that alarm only if its requests stay open for this long. Setting and
 * deleting it writes two rows. */
const LASTING_MILLIS = 5_000;
/** gRPC's code. */
const NOT_FOUND = 5;

/** Answers with what `answer` returns, or with the reason why it fails.
 * @param {Request} request @param {() => Response | Promise<Response>} answer */
async function respond(request, answer) {
  if (request.method === "OPTIONS") return new Response(null, { headers: CORS });
  try {
    return await answer();
  } catch (error) {
    if (error instanceof SettingsError) return errorResponse(500, 9, error.message);
    // The same answer as from a stopped member: the request may have been carried out.
    return errorResponse(503, UNAVAILABLE, String(error));
  }
}

/** The name in `/store/NAME`; undefined if it is not one of a store. @param {string} encoded */
function storeName(encoded) {
  try {
    const name = decodeURIComponent(encoded);
    return memberOf(name) || name.length > 256 ? undefined : name;
  } catch {
    return undefined;
  }
}

export default {
  /** @param {Request} request @param {Env} env */
  fetch: (request, env) =>
    respond(request, () => {
      const store = storeName(parsePath(new URL(request.url)).store ?? DEFAULT_STORE);
      if (store !== undefined) return forward(request, env, store);
      const text = "a store's name is up to 256 percent-encoded characters, and not a member's";
      return errorResponse(400, 3, text);
    }),
};

/** A member of the store with the object's name. If stores have three members, the object of that
 * name passes its requests on to them. */
export class Member extends DurableObject {
  /** @type {{ runner: Runner, sockets: Sockets, peers: Peers, tenant: Tenant } | undefined} */
  #parts;
  /** @type {number | undefined} The time of the alarm that this object has set. */
  #alarmAt;
  /** @type {number | null | undefined} The alarm of an earlier instance, until it is replaced. */
  #inheritedAlarm;
  /** @type {number | undefined} Since when open requests have kept the member awake. */
  #busySince;
  /** @type {ReturnType<typeof setTimeout> | undefined} Keeps the object from sleeping. */
  #keepAwake;
  #hasWarned = false;
  #identity = new Identity(this.ctx, this.#env);
  #layouts = new Layouts(this.ctx, this.#env);
  #deletion = new Deletion(this.ctx.storage, {
    stop: () => this.#stop(),
    others: () => {
      const own = memberOf(this.#name);
      return own?.number === 1 ? [2, 3].map((it) => this.#stubOfThree(own.store, it)) : [];
    },
  });

  /**
   * Another member that is being deleted. A deployment may have changed the jurisdiction since the
   * deletion began, so the object's own one counts.
   * @param {string} store @param {number} number @returns {import("./deletion.js").Other}
   */
  #stubOfThree(store, number) {
    const own = { ...this.#env, CORACLE_JURISDICTION: this.ctx.id.jurisdiction };
    return namespaceOf(this.#isMisplaced ? own : this.#env).getByName(objectName(store, number, 3));
  }

  /** Whether this object is not where the deployment keeps the member with its name. */
  get #isMisplaced() {
    const { id } = this.ctx;
    const { jurisdiction } = settingsOf(this.#env);
    const ofThree = memberOf(this.#name);
    // A single member reaches no other object, so without the setting it may be anywhere.
    if (!ofThree && (jurisdiction === undefined || jurisdiction === id.jurisdiction)) return false;
    const name = ofThree ? objectName(ofThree.store, ofThree.number, 3) : this.#name;
    return !namespaceOf(this.#env).idFromName(name).equals(id);
  }

  /** The object's name, or else its ID, which is the name of a store from `newUniqueId`. */
  get #name() {
    return this.#identity.name ?? this.ctx.id.toString();
  }

  /** The name of the object's store. */
  get #store() {
    return memberOf(this.#name)?.store ?? this.#name;
  }

  get #env() {
    return /** @type {Env} */ (this.env);
  }

  /** The bytes of this object's module; 0 if it has none now. */
  get moduleBytes() {
    return this.#parts?.runner.memory ?? 0;
  }

  /** The running member; undefined if another number of members or another jurisdiction is deployed
   * now, or while the store is being deleted. */
  get #member() {
    if (this.#parts) return this.#parts;
    if (this.#deletion.isBegun) return undefined;
    const [settings, ofThree] = [settingsOf(this.#env), memberOf(this.#name)];
    if (settings.members !== (ofThree ? 3 : 1) || this.#isMisplaced) return undefined;
    const { store, number } = ofThree ?? { store: this.#name, number: 1 };
    const { storage } = this.ctx;
    const peers = new Peers(number, {
      stub: (to) => stubOf(this.#env, store, to),
      name: (to) => objectName(store, to, settings.members),
      hear: (data) => runner.hear(data),
      requestAlarm: () => this.#alarmBy(Date.now()),
    });
    const runner = new Runner(
      {
        module,
        clock: {
          now: () => Date.now(),
          setTimeout: (work, millis) => setTimeout(work, millis),
          clearTimeout: (timer) => clearTimeout(timer ?? null),
        },
        rows: () => sqlRows(storage.sql),
        transaction: (work) => storage.transactionSync(work),
        sendPeer: (to, data) => peers.send(to, data),
        makeRoom: () => tenant.makeRoom(),
        stepped: (member, isAsleep) => this.#stepped(sockets, member, isAsleep),
      },
      {
        ...settings,
        number,
        url: clientUrl(settings, store, number),
        is_named: store !== DEFAULT_STORE,
      },
    );
    /** @type {Tenant} */
    const tenant = new Tenant(this.ctx.id.toString(), store, runner);
    const sockets = new Sockets(this.ctx, runner);
    this.#parts = { runner, sockets, peers, tenant };
    if (settings.members === 1) void this.#inheritAlarm();
    return this.#parts;
  }

  async #inheritAlarm() {
    const time = await this.ctx.storage.getAlarm();
    if (this.#alarmAt === undefined) this.#inheritedAlarm = time;
  }

  /** Keeps the object in memory, or prepares for its end.
   * @param {Sockets} sockets @param {import("./glue.js").Program} member @param {boolean} isAsleep */
  #stepped(sockets, member, isAsleep) {
    if (!member.hasStarted()) return;
    this.#identity.store();
    clearTimeout(this.#keepAwake ?? null);
    const now = Date.now();
    this.#busySince = member.maySleep() ? undefined : (this.#busySince ?? now);
    if (sockets.dormant.size > 0) return sockets.resume();
    sockets.answerPings(member);
    if (isAsleep && sockets.save(member)) return this.#sleepUntil(member.alarmAt());
    sockets.discardSaved();
    if (isAsleep) this.#keepAwake = setTimeout(() => {}, 2 * AWAKE_ALARM_MILLIS);
    const patience = sockets.runner.settings.members === 1 ? LASTING_MILLIS : 0;
    const isLasting = this.#busySince !== undefined && now >= this.#busySince + patience;
    if (isAsleep || isLasting) this.#alarmBy(now + AWAKE_ALARM_MILLIS);
    if (isAsleep) this.#alarmBy(member.alarmAt() ?? Infinity);
  }

  /** A member that was woken for a read usually needs the alarm that is set already.
   * @param {number | undefined} time */
  #sleepUntil(time) {
    if (time !== undefined && time === this.#inheritedAlarm) this.#alarmAt = time;
    this.#setAlarm(time);
  }

  /** @param {number | undefined} time */
  #setAlarm(time) {
    // Each change writes a row.
    if (time === this.#alarmAt) return;
    this.#alarmAt = time;
    this.#inheritedAlarm = undefined;
    void (time === undefined ? this.ctx.storage.deleteAlarm() : this.ctx.storage.setAlarm(time));
  }

  /** Makes sure that there is an alarm at `time` or before. @param {number} time */
  #alarmBy(time) {
    if (time < (this.#alarmAt ?? Infinity)) this.#setAlarm(time);
  }

  /** Ends the member and its connections, because the store is being deleted. */
  #stop() {
    const parts = this.#parts;
    this.#parts = this.#alarmAt = this.#inheritedAlarm = this.#busySince = undefined;
    this.#identity.forgetStored();
    this.#layouts.forget();
    clearTimeout(this.#keepAwake ?? null);
    // A client would repeat a call after `Unavailable`, and so create the store again.
    parts?.sockets.resume();
    parts?.runner.stop("the store was deleted", NOT_FOUND);
    parts?.peers.close();
  }

  /** @param {Request} request @param {Runner} runner */
  async #delete(request, runner) {
    return (await refusalOfDeletion(runner, request)) ?? this.#deletion.run();
  }

  /** Called by the first member, which deletes the store. */
  beginDeletion() {
    this.#deletion.begin();
  }

  /** Called by the first member when all members have stopped. */
  finishDeletion() {
    return this.#deletion.finish();
  }

  /** Whether this object has begun to delete its store, and must complete that. */
  get #leadsDeletion() {
    return this.#deletion.isBegun && (memberOf(this.#name)?.number ?? 1) === 1;
  }

  /** An object that this deployment does not use does nothing. */
  async alarm() {
    this.#alarmAt = this.#inheritedAlarm = undefined;
    if (this.#leadsDeletion) return void (await this.#deletion.run());
    const member = this.#member;
    await member?.tenant.inTurn(() => member.runner.start());
    await member?.peers.open();
  }

  /** @param {Request} request */
  fetch(request) {
    return respond(request, async () => {
      if (request.headers.has(USAGE_QUESTION)) {
        return this.#layouts.reply(request, this.#deletion.isBegun);
      }
      const ticket = request.headers.get(TICKET);
      if (ticket !== null) return this.#parts?.peers.accept(ticket) ?? unknownTicket();
      this.#identity.learnFrom(request);
      const ofThree = memberOf(this.#name);
      const refusal = ofThree && refusalOfName(request, this.#env, ofThree);
      if (refusal) return refusal;
      const mayBeDisplaced = this.#member !== undefined && !this.#layouts.isUsed;
      const elsewhere = mayBeDisplaced ? await this.#layouts.rejection(this.#store) : undefined;
      if (this.#leadsDeletion && isDeletion(request)) return this.#deletion.run();
      if (this.#deletion.isBegun) {
        return errorResponse(503, UNAVAILABLE, "the store is being deleted: try again later");
      }
      const member = this.#member;
      if (member === undefined) return this.#passOn(request);
      return member.tenant.inTurn(() => {
        member.runner.dataElsewhere = elsewhere;
        if (isDeletion(request)) return this.#delete(request, member.runner);
        return isSocket(request) ? member.sockets.accept(request) : serve(member.runner, request);
      });
    });
  }

  /** Forwards a request, because the store's members are other objects. @param {Request} request */
  #passOn(request) {
    const { members, jurisdiction } = settingsOf(this.#env);
    const own = this.ctx.id.jurisdiction;
    if (jurisdiction && own && own !== jurisdiction) {
      const expected = `${own} for a store that is opened through that jurisdiction`;
      throw SettingsError.ofValue("CORACLE_JURISDICTION", jurisdiction, expected);
    }
    if (members === 1 && hasRows(this.ctx.storage.sql)) {
      const expected = "empty for this store, whose data is outside that jurisdiction";
      throw SettingsError.ofValue("CORACLE_JURISDICTION", jurisdiction, expected);
    }
    // A refusal would lock the users of an existing store out.
    if (own && !jurisdiction && !this.#hasWarned) {
      this.#hasWarned = true;
      console.warn(`this store's three members may be outside ${own}: see CORACLE_JURISDICTION`);
    }
    const isById = this.#identity.name === undefined;
    return forward(request, this.#env, this.#store, { isById });
  }

  /** Called by another member before it opens a socket.
   * @param {number} from @param {string} name this object's */
  invite(from, name) {
    this.#identity.learn(name);
    if (this.#deletion.isBegun) throw new Error("the store is being deleted");
    if (this.#member === undefined) throw new Error("this deployment does not use this object");
    return this.#member.peers.invite(from);
  }

  /** @param {WebSocket} socket @param {string | ArrayBuffer} data */
  webSocketMessage(socket, data) {
    const member = this.#member;
    if (member === undefined) return close(socket, 1012, "the store is no longer here");
    return member.tenant.inTurn(() => member.sockets.receive(socket, data));
  }

  /** @param {WebSocket} socket */
  webSocketClose(socket) {
    this.#member?.sockets.closed(socket);
  }

  /** @param {WebSocket} socket */
  webSocketError(socket) {
    this.#member?.sockets.closed(socket);
  }
}
