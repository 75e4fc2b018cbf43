// For rejections.js: GET /CALL?target=KIND ends that call in each way, and lists the unhandled
// rejections.
import { connect } from "coracle";
import { Member as Deployed } from "coracle/worker";
import { endAtEachMoment } from "./endings.js";

export class Member extends Deployed {
  reset() {
    this.ctx.abort("reset by a test");
  }
}

/** Resets the object while a streamed watch waits, and returns the next event's value. */
async function watchAcrossReset(stub) {
  const store = connect(stub, { timeoutMs: 180_000, webSockets: false });
  const watch = store.watch("key");
  await watch.ready;
  await stub().reset().catch(() => {});
  await store.put("key", "after the reset");
  const { value } = (await watch.next()).value;
  await store.close();
  return { value };
}

const unhandled = [];
addEventListener("unhandledrejection", ({ reason }) => unhandled.push(reason?.stack ?? `${reason}`));

export default {
  async fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url);
    const name = decodeURIComponent(pathname.slice(1));
    const stub = () => env.MEMBER.getByName("shop");
    const target = () => (searchParams.get("target") === "stub" ? stub() : stub);
    const open = (options) => connect(target(), { timeoutMs: 180_000, ...options });
    // `control` shows that the listener works.
    const others = { control: () => void Promise.reject("control"), reset: () => watchAcrossReset(stub) };
    const outcomes = await (name in others ? others[name]() : endAtEachMoment(open, name));
    await scheduler.wait(0);
    return Response.json({ ...outcomes, unhandled: [...new Set(unhandled.splice(0))] });
  },
};
