// Fails in run 32: A word is added twice
export async function append(etcd, disk, word) {
  for (;;) {
    let lock;
    try {
      lock = await etcd.lock("/disk", { ttl: 2 });
      const text = await disk.read(lock.token);
      await disk.write(text + word, lock.token);
      if (!lock.signal.aborted) return;
    } catch (error) {
      console.log(error.name);
    } finally {
      await lock?.release();
    }
  }
}
