// Runs the jobs of class-page.js, each with all its nodes in this thread.

/** @param {MessageEvent<{glue: string, module: WebAssembly.Module, job: string}>} message */
onmessage = async ({ data: { glue, module, job } }) => {
  try {
    const { initSync, work } = await import(glue);
    // Only the first call has an effect.
    initSync({ module });
    postMessage({ result: work(job) });
  } catch (error) {
    postMessage({ problem: String(error) });
  }
};
