// Fails in run 31: A word is missing
export async function append(etcd, disk, word) {
  for (let attempt = 0; attempt < 10; attempt++) {
    let lock;
    try {
      lock = await etcd.lock("/disk", { ttl: 2 });
      const text = await disk.read(lock.token);
      return await disk.write(text + word, lock.token);
    } catch (error) {
      console.log(error);
    } finally {
      await lock?.release();
    }
  }
}
