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

/**
 * The name of a key. Digits need no Shift on a French or Czech keyboard, and keys of other scripts count as their Latin
 * ones. A sign that takes Shift or AltGr is meant as that sign, like the German slash above the 7.
 */
export function keyOf(event) {
  const { key, code, shiftKey } = event;
  if (/^[0-9a-z]$/i.test(key)) return key.toUpperCase();
  if (key.length > 1 || event.getModifierState("AltGraph")) return key;
  const digit = !shiftKey && /^Digit(\d)$/.exec(code);
  const letter = /^\p{L}$/u.test(key) && /^Key([A-Z])$/.exec(code);
  return (digit || letter)?.[1] ?? key;
}

/** The numbers of the classes that fit a text: the exact name first, then the number, beginnings, and the rest. */
export function matching(classes, codes, text) {
  const wanted = text.trim().toLowerCase();
  const names = classes.map((name) => name.toLowerCase());
  const hasCode = (number) => wanted.length > 1 && codes[number] === wanted;
  const ranks = names.map((name, number) => [name === wanted, hasCode(number), name.startsWith(wanted), name.includes(wanted)].indexOf(true));
  return [...names.keys()].filter((number) => ranks[number] >= 0).sort((a, b) => ranks[a] - ranks[b]);
}
