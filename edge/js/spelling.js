// Recognises the misspelt name of a setting.

/** A name this many edits away from a setting's is a typo. Others may be the application's own. */
const EDITS_MAX = 2;

/** @param {string} name */
const lettersOf = (name) => name.toUpperCase().replace(/[^A-Z0-9]/g, "");

/** The Levenshtein distance. @param {string} one @param {string} other */
function distance(one, other) {
  let row = Array.from({ length: other.length + 1 }, (_, length) => length);
  for (const letter of one) {
    const next = [row[0] + 1];
    for (let at = 0; at < other.length; at++) {
      next.push(Math.min(next[at] + 1, row[at + 1] + 1, row[at] + Number(letter !== other[at])));
    }
    row = next;
  }
  return row[other.length];
}

/** The one of `names` that `name` nearly matches. @param {string} name @param {string[]} names */
export const intendedName = (name, names) =>
  names.find((known) => distance(lettersOf(name), lettersOf(known)) <= EDITS_MAX);
