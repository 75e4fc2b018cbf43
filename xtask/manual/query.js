// Rewrites each query before the theme's search worker sees it. hooks.py puts this script at the
// start of that worker, which provides `lunr` and matches every word as a prefix.

/**
 * Shortens a word to its stem, so that "migration" also finds "migrate".
 * @type {(word: string) => string}
 */
const prefix = (word) => {
  // A boost turns prefix matching off: "CA" should not find "cache".
  if (word.length <= 2) return `${word}^1`;
  let stem = lunr.stemmer(new lunr.Token(word)).toString();
  while (!word.startsWith(stem)) stem = stem.slice(0, -1);
  return stem.length >= 4 ? stem : word;
};

addEventListener("message", ({ data: message }) => {
  if (typeof message.data !== "string") return;
  // Punctuation is dropped, because lunr would read the dashes of a flag as "without this word".
  const words = message.data.toLowerCase().match(/\d+(\.\d+)+|[\p{L}\d]+/gu) ?? [];
  message.data = words.filter((word) => lunr.stopWordFilter(word)).map(prefix).join(" ");
});

// Sections that contain all the words win, if there are any. This runs once `lunr` is defined.
queueMicrotask(() => {
  const { search } = lunr.Index.prototype;
  /** @type {(this: object, query: string) => object[]} */
  lunr.Index.prototype.search = function (query) {
    const complete = search.call(this, query.replace(/\S+/g, "+$&"));
    return complete.length ? complete : search.call(this, query);
  };
});
