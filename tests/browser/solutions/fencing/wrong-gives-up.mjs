// Fails: A word is missing
export async function append(etcd, disk, word) {
  for (;;) {
    let lock;
    try {
      lock = await etcd.lock("/disk", { ttl: 2 });
      const text = await disk.read(lock.token);
      return await disk.write(text + word, lock.token);
    } catch (error) {
      if (error.name === "StaleTokenError") return;
    } finally {
      await lock?.release();
    }
  }
}
