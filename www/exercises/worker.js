// The worker of one search. page.js ends it.
import { search } from "./search.js";

onmessage = ({ data }) =>
  search(data, (passed) => postMessage({ passed })).then(
    (verdict) => postMessage({ verdict }),
    (error) => postMessage({ problem: String(error) }),
  );
