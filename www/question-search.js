// Ranks questions by how well they match a reader's words.

/** @typedef {{ title: string, keywords: string, answer: string, text: string }} Question */

const STOP_WORDS = new Set(
  `a about actually after all also am an and any are as at be been between but by can cannot could
  did difference do does doesn don each ever exactly for from get gets got had happen happens
  has have how i if in into is isn it its just me mean means my need needed needs not of on or really
  s should so some still t than that the their them then there they this to use used uses vs was we
  what whats when where whether which while who why will with work works would you
  your`.split(/\s+/),
);
/** @type {Map<string, string>} */
const SYNONYMS = new Map(
  Object.entries({
    node: "server machine member peer",
    leader: "master primary",
    crash: "die dies died dying dead killed",
    lose: "lost loss",
    stale: "outdated",
    two: "2",
    three: "3",
    four: "4",
    five: "5",
  }).flatMap(([word, others]) => others.split(" ").map((other) => [other, word])),
);
/** @type {Record<keyof Question, number>} */
const WEIGHTS = { title: 3.5, keywords: 3, answer: 2, text: 0.6 };
const KEYWORD_FACTOR = 1.5;
/** A question is listed if it has at least this part of the best score. */
const PART_OF_BEST = 0.55;

/** @type {(word: string) => string} */
const stem = (word) => {
  const common = SYNONYMS.get(word) ?? SYNONYMS.get(word.replace(/s$/, "")) ?? word;
  const plain = common.replace(/(?<=..)ie[sd]$/, "y").replace(/(?<=..[^s])s$/, "");
  const root = plain.replace(/(?<=...)(ation|ion|ing|ed|ly|e)$/, "");
  return root.replace(/is$/, "iz").replace(/(?<=..)(.)\1$/, "$1");
};

/**
 * The stems of a text's words. `modRevision` and `mod_revision` are two words each.
 * @type {(text: string) => string[]}
 */
const stems = (text) => {
  const words = text.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase().match(/[\p{L}\d]+/gu) ?? [];
  return words.filter((word) => !STOP_WORDS.has(word)).map(stem);
};

/**
 * A text as a phrase, with its stop words and without a contraction of "what is".
 * @type {(text: string) => string}
 */
const phrase = (text) =>
  text.toLowerCase().replace(/\bwhat['’]?s\b/, "what is").replace(/[^\p{L}\d]+/gu, " ").trim();

/**
 * How well a field's words match a term: 1 for a word or for two joined ones, as in "prevote".
 * @type {(words: string[], term: string) => number}
 */
const match = (words, term) => {
  if (words.some((word, at) => word === term || word + words[at + 1] === term)) return 1;
  const isPrefix = (/** @type {string} */ word) =>
    word.startsWith(term) || (word.length > 4 && term.startsWith(word));
  return words.some(isPrefix) ? 0.5 : 0;
};

/**
 * The indexes of the matching questions, best first, or `undefined` if the query has no search term.
 * @type {(questions: Question[], query: string) => number[] | undefined}
 */
export const search = (questions, query) => {
  const terms = stems(query);
  if (terms.length === 0) return undefined;
  const fields = questions.map((question) =>
    Object.entries(WEIGHTS).map(([name, weight]) => ({ words: stems(question[name]), weight })),
  );
  const scores = questions.map(() => 0);
  // Adjacent terms also count as a phrase.
  const phrases = terms.slice(1).map((term, at) => terms[at] + term);
  for (const term of new Set([...terms, ...phrases])) {
    const least = terms.includes(term) ? 0 : 1;
    const found = fields.map((all) =>
      Math.max(...all.map(({ words, weight }) => {
        const quality = match(words, term);
        return quality >= least ? quality * weight : 0;
      })),
    );
    // A term that many questions have says little.
    const spread = found.reduce((sum, score) => sum + score, 0) / WEIGHTS.keywords;
    const rarity = Math.log(1 + questions.length / Math.max(spread, 1));
    for (const [at, score] of found.entries()) scores[at] += score * rarity;
  }
  // A query that is one of a question's keywords, such as "what is a term", favours that question.
  for (const [at, { keywords }] of questions.entries()) {
    if (keywords.split(",").map(phrase).includes(phrase(query))) scores[at] *= KEYWORD_FACTOR;
  }
  const least = Math.max(...scores) * PART_OF_BEST;
  const matching = [...scores.keys()].filter((at) => scores[at] > 0 && scores[at] >= least);
  return matching.sort((a, b) => scores[b] - scores[a]);
};
