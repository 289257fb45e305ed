/** Estimates how far a scan has come from its current key, as `seachange app convert` does. */

/** The number of characters after the common prefix that determine a key's position. */
const CHARACTERS_MAX = 8;
const DIGITS = "0123456789";
const LETTERS = "abcdefghijklmnopqrstuvwxyz";
/** Common alphabets for keys, smallest first. */
const ALPHABETS = [DIGITS, `${DIGITS}abcdef`, LETTERS, DIGITS + LETTERS];

/** Returns the position of `key` between two others, from 0 to 1, assuming that keys are uniformly distributed. */
export function keyPosition(first: string, key: string, last: string): number {
  if (key <= first || key >= last) {
    return key >= last ? 1 : 0;
  }
  let common = 0;
  while (common < first.length && first[common] === last[common]) {
    common += 1;
  }
  const tails = [first, key, last].map((text) => text.slice(common, common + CHARACTERS_MAX));
  // Ignore everything after the first number or word, such as the part of a UUID from its first dash.
  const words = tails.map((tail) => tail.replace(/[^a-z\d].*/is, ""));
  const parts = (words.includes("") ? tails : words).map((part) => Array.from(part));
  const alphabet = ALPHABETS.find((known) => parts.flat().every((character) => known.includes(character)));
  const digit = (character: string): number => alphabet?.indexOf(character) ?? Math.min(character.charCodeAt(0), 255);
  const [from = 0, at = 0, to = 0] = parts.map((part) =>
    part.reduceRight((number, character) => (number + digit(character)) / (alphabet?.length ?? 256), 0),
  );
  return to > from ? Math.max(0, Math.min(1, (at - from) / (to - from))) : 0;
}
