// Ranks questions by how well they match a reader's words. Misspelt and unfinished words are
// corrected first, so that stop words, synonyms and stemming apply to them too.
import MiniSearch from "./vendor/minisearch.js";
import { stemmer } from "./vendor/stemmer.js";

/** @typedef {{ title: string, keywords: string, answer: string, text: string }} Question */

const STOP_WORDS = new Set(
  `a about actually after all also am an and any are as at be been between but by can cannot could
  did difference do does doesn don each ever exactly explain for from get gets got had happen happens
  has have how i if in into is isn it its just me mean means my need needed needs not of on or really
  s should so some still t than that the their them then there they this to use used uses vs was we
  what whats when where whether which while who why will with work works would you
  your`.split(/\s+/),
);
/** @type {Map<string, string>} */
const SYNONYMS = new Map(
  Object.entries({
    node: "server machine member peer host instance",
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
const BOOSTS = { title: 3, keywords: 3, answer: 1.5, text: 0.5 };
/** The weight of two adjacent words, relative to that of one word. */
const PAIR_BOOST = 0.6;
/** The weight of a question that has the whole query as a keyword, such as "what is a term". */
const KEYWORD_BOOST = 2;
/** A question is listed if it has at least this part of the best score. */
const PART_OF_BEST = 0.3;

/** @type {(text: string) => string[]} */
const wordsOf = (text) => text.toLowerCase().match(/[\p{L}\d]+/gu) ?? [];

/** `modRevision` is two words, like `mod_revision`. @type {(text: string) => string} */
const splitCamelCase = (text) => text.replace(/([a-z])([A-Z])/g, "$1 $2");

/**
 * A word's most common synonym, in the American spelling that the stemmer expects.
 * @type {(word: string) => string}
 */
const canonical = (word) =>
  SYNONYMS.get(word) ??
  SYNONYMS.get(word.replace(/s$/, "")) ??
  word.replace(/(?<=...)is(?=(e[ds]?|ing|ations?|ab(le|ility))$)/, "iz");

/**
 * The stems of the words, and those of adjacent pairs, which match phrases as well as compounds
 * such as "prevote".
 * @type {(words: string[]) => { single: string[], pairs: string[] }}
 */
function termsOf(words) {
  const kept = words.filter((word) => !STOP_WORDS.has(word)).map(canonical);
  const single = kept.map((word) => stemmer(word));
  const pairs = kept.slice(1).flatMap((word, at) => [...new Set([kept[at], single[at]])].map((first) => stemmer(first + word)));
  return { single, pairs };
}

/** @type {(word: string) => string[]} */
const transpositions = (word) =>
  [...word.slice(1)].map((letter, at) => word.slice(0, at) + letter + word[at] + word.slice(at + 2));

/**
 * Returns a function that finds the closest of the questions' words. It prefers those that are
 * prominent in the questions.
 * @type {(questions: Question[]) => (word: string) => string}
 */
function spellChecker(questions) {
  /** @type {Map<string, number>} */
  const weights = new Map([...STOP_WORDS, ...SYNONYMS.keys()].map((word) => [word, BOOSTS.title]));
  for (const [field, boost] of Object.entries(BOOSTS)) {
    const text = questions.map((question) => question[field]).join(" ");
    for (const word of wordsOf(`${text} ${splitCamelCase(text)}`)) {
      weights.set(word, (weights.get(word) ?? 0) + boost);
    }
  }
  const words = new MiniSearch({ fields: ["id"] });
  words.addAll([...weights.keys()].map((id) => ({ id })));
  return (word) => {
    /** @type {(options: import("minisearch").SearchOptions) => string[]} */
    const find = (options) => words.search(word, options).map(({ id }) => id);
    // MiniSearch counts two swapped letters as two edits, although they are the most common typo.
    const near = [...transpositions(word).filter((it) => weights.has(it)), ...(word.length > 3 ? find({ fuzzy: 1 }) : [])];
    const candidates = [find({ prefix: true }), near, word.length > 6 ? find({ fuzzy: 2 }) : []];
    const closest = candidates.find((found) => found.length > 0) ?? [word];
    return closest.reduce((best, other) => (weights.get(other) > weights.get(best) ? other : best));
  };
}

/**
 * Returns a function that gives the indexes of the matching questions, best first, or `undefined`
 * if the query has no search term.
 * @type {(questions: Question[]) => (query: string) => number[] | undefined}
 */
export function searcher(questions) {
  const index = new MiniSearch({
    fields: Object.keys(BOOSTS),
    // Pairs do not span two keywords or sentences.
    tokenize: (text) =>
      splitCamelCase(text).split(/[,.] /).flatMap((part) => Object.values(termsOf(wordsOf(part))).flat()),
    searchOptions: { boost: BOOSTS, tokenize: (term) => [term] },
  });
  index.addAll(questions.map((question, id) => ({ ...question, id })));
  const keywords = questions.map((it) => it.keywords.split(",").map((keyword) => wordsOf(keyword).join(" ")));
  const correct = spellChecker(questions);
  const isKnown = (/** @type {string} */ word) =>
    STOP_WORDS.has(word) || index.search(stemmer(canonical(word))).length > 0;
  return (query) => {
    const words = wordsOf(splitCamelCase(query)).map((word) => (isKnown(word) ? word : correct(word)));
    const { single, pairs } = termsOf(words);
    if (single.length === 0) return undefined;
    const boostTerm = (/** @type {string} */ term) => (single.includes(term) ? 1 : PAIR_BOOST);
    const phrase = words.join(" ").replace(/^what ?s /, "what is ");
    const boostDocument = (/** @type {number} */ id) => (keywords[id].includes(phrase) ? KEYWORD_BOOST : 1);
    const found = index.search({ queries: [...new Set([...single, ...pairs])] }, { boostTerm, boostDocument });
    return found.filter(({ score }) => score >= found[0].score * PART_OF_BEST).map(({ id }) => id);
  };
}
