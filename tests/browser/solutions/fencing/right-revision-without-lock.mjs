const sleep = (ms) => new Promise((go) => setTimeout(go, ms));

export async function append(etcd, disk, word) {
  for (;;) {
    const { revision } = await etcd.put("/ticket", word);
    try {
      return await disk.write((await disk.read(revision)) + word, revision);
    } catch {
      await sleep(500 * Math.random());
    }
  }
}
