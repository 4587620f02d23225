// Which keys give which class, on any layout of the keyboard.

const SINGLE_KEYS = [..."1234567890ABCDEGHJKLMNPQRTVWXY"]; // F, S, U and Z are actions; I and O look like digits

/** A code for each class: one key, or a number if the keys do not suffice. A class named like a code gets that one. */
export function codesOf(classes) {
  const width = classes.length <= SINGLE_KEYS.length ? 1 : String(classes.length).length;
  const padded = (text) => String(text).padStart(width, "0").toUpperCase();
  const free = new Set(width === 1 ? SINGLE_KEYS : Array.from({ length: 10 ** width }, (_, i) => padded((i + 1) % 10 ** width)));
  const take = (code) => (free.delete(code) ? code : null);
  const own = classes.map((name) => take(padded(name)));
  return own.map((code) => code ?? take(free.values().next().value));
}

/** The name of a key. Digits need no Shift on a French keyboard, and keys of other scripts count as their Latin ones. */
export function keyOf({ key, code }) {
  if (/^[0-9a-z+]$/i.test(key)) return key.toUpperCase();
  const isCharacter = key.length === 1;
  const digit = /^Digit(\d)$/.exec(code);
  const letter = /^\p{L}$/u.test(key) && /^Key([A-Z])$/.exec(code);
  return (isCharacter && (digit || letter)?.[1]) || key;
}

/** The numbers of the classes whose names hold the text: the exact one first, then those that begin with it. */
export function matching(classes, text) {
  const wanted = text.trim().toLowerCase();
  const names = classes.map((name) => name.toLowerCase());
  const rank = (number) => (names[number] === wanted ? 0 : names[number].startsWith(wanted) ? 1 : 2);
  return [...names.keys()].filter((number) => names[number].includes(wanted)).sort((a, b) => rank(a) - rank(b));
}
