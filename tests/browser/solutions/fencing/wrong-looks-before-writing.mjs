// Fails: A word is lost
export async function append(etcd, disk, word) {
  for (;;) {
    let lock;
    try {
      lock = await etcd.lock("/disk", { ttl: 2 });
      const text = await disk.read();
      if (!(await etcd.get(lock.key))) continue;
      return await disk.write(text + word);
    } catch (error) {
      console.log(error);
    } finally {
      await lock?.release();
    }
  }
}
