// Fails in run 25: A word is lost
export async function append(etcd, disk, word) {
  for (;;) {
    let lock;
    try {
      lock = await etcd.lock("/disk", { ttl: 2 });
      const text = await disk.read();
      if (lock.signal.aborted) continue;
      return await disk.write(text + word, lock.token);
    } catch (error) {
      console.log(error);
    } finally {
      await lock?.release();
    }
  }
}
