// Mirrors feature flags, but knows the URL of only one member.
import { connect } from "../../../../clients/js/index.js";
import { isWrong, urls } from "./arguments.mjs";

const store = connect(isWrong ? urls[0] : urls);
await store.put("flags/search", "on");
const flags = await store.mirror("flags/");
setInterval(() => console.log(`search is ${flags.get("flags/search")?.value}`), 5000);
