// The page of `quorate label`. An answer is the number of a class, or SKIP; an open image has null.
// Each answer names the image that was on the screen. Names are set only as text.

import { codesOf, keyOf, matching } from "./page_keys.js";
import { Link } from "./page_link.js";
import { Pictures } from "./page_pictures.js";

const SKIP = -1;
const SEEN_MS = 200; // nobody can judge a picture sooner, so an earlier key was meant for another one
const PAUSE_MS = 500; // after a key that did not count, those typed on its heels would land one image off
const SWAPPED_MS = 1500; // the user did not expect this picture
const STALLED_MS = 2000;
const NOTICE_MS = 4000;

const byId = (id) => document.getElementById(id);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const number = (value) => value.toLocaleString("en");
const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
const percent = (share) => Math.round(100 * share);

const link = new Link();
const pictures = new Pictures(draw);
const tiles = new Map();
let state = null; // what the server has saved
let batch = new Map(); // its images, by id
let codes = [];
let current = null; // the id of the large image
let shown = null; // its picture, once that is in the page
let seenAt = Infinity;
let pausedUntil = 0;
let digits = ""; // the start of a code
let showsNames = false; // a name may give the class away
let noticeTimer;
let readyTimer;

// What the user has answered

const imageOf = (id) => batch.get(id);
const unsavedOf = (id) => link.unsaved.findLast(({ route, body }) => route === "answer" && body.image === id);
const answerOf = (id) => unsavedOf(id)?.body.answer ?? imageOf(id)?.answer ?? null;
const wordFor = (answer) => (answer === SKIP ? "skipped" : (state.classes[answer] ?? ""));
const isUndoing = () => link.unsaved.some(({ route }) => route === "undo");
const isStalled = () => performance.now() - (link.unsaved[0]?.since ?? Infinity) >= STALLED_MS;
const isBlocked = () => Boolean(link.failure) || isStalled();
const readyAt = () => (shown && !isUndoing() && !isBlocked() ? Math.max(seenAt, pausedUntil) : Infinity);

/** The ids of the batch, beginning with the current one. */
function fromCurrent() {
  const ids = [...batch.keys()];
  const place = Math.max(0, ids.indexOf(current));
  return [...ids.slice(place), ...ids.slice(0, place)];
}

const nextOpen = () => fromCurrent().find((id) => answerOf(id) === null) ?? null;

function moveTo(id) {
  current = id;
  digits = "";
}

function heard(next, change, refusal) {
  if (next) {
    const isFirst = !state;
    const before = state && answerOf(current);
    state = next;
    batch = new Map(state.batch.map((image) => [image.id, image]));
    if (isFirst) drawClasses();
    if (refusal) interrupt(refusal);
    else if (change) confirm(change);
    else if (imageOf(current) && answerOf(current) !== before) interrupt("Another tab has changed this image's answer.");
    if (current !== null && !imageOf(current)) {
      if (!change) interrupt("The batch has changed. Look at the new image first.");
      moveTo(null);
    }
    if (current === null) moveTo(nextOpen());
  }
  draw();
}

function confirm({ route, body }) {
  if (route === "undo") moveTo(body.image);
  byId("last").textContent = route === "undo" ? "Undone" : `Last answer: ${wordFor(body.answer)}`;
}

function interrupt(text) {
  pausedUntil = performance.now() + SWAPPED_MS;
  notify(text);
}

function notify(text) {
  setText("notice", text);
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => setText("notice", ""), NOTICE_MS);
}

// What the user does

/** Whether a key or click at this time can be meant for the picture on the screen. If not, it says so. */
function counts(time) {
  if (time >= readyAt()) return true;
  pausedUntil = Math.max(pausedUntil, time + PAUSE_MS);
  digits = "";
  if (!isBlocked()) notify("That did not count: it came before you could see the image. Pause, and answer again.");
  return false;
}

function answer(value, time) {
  if (!counts(time)) return;
  if (shown.broken && value !== SKIP) return notify("This image cannot be shown, so you can only skip it.");
  setText("notice", "");
  send("answer", { image: current, answer: value, before: answerOf(current) });
  moveTo(nextOpen());
}

function undo() {
  if (isBlocked() || isUndoing()) return;
  const image = link.unsaved.at(-1)?.body.image ?? state.undo;
  if (image === null) return notify("There is no answer to undo.");
  send("undo", { image });
}

function send(route, body) {
  link.send(route, body);
  setTimeout(draw, STALLED_MS + 1);
}

function step(by) {
  const place = state.batch.findIndex(({ id }) => id === current);
  if (place >= 0) moveTo(state.batch[place + by]?.id ?? current);
}

function typeCode(key, time) {
  if (!codes.some((code) => code.startsWith(digits + key))) {
    notify(`No class has the key ${digits + key}.`);
    pausedUntil = Math.max(pausedUntil, time + PAUSE_MS); // the next digit would begin another code
    digits = "";
  } else if (codes.includes(digits + key)) {
    const found = codes.indexOf(digits + key);
    digits = "";
    answer(found, time);
  } else if (counts(time)) digits += key;
}

function zoom(event) {
  const view = byId("view");
  const figure = view.firstElementChild;
  if (!figure) return;
  const box = figure.getBoundingClientRect();
  const x = event ? (event.clientX - box.left) / box.width : 0.5;
  const y = event ? (event.clientY - box.top) / box.height : 0.5;
  figure.classList.toggle("closer");
  view.scrollTo(x * view.scrollWidth - view.clientWidth / 2, y * view.scrollHeight - view.clientHeight / 2);
}

function openSearch() {
  byId("find").hidden = false; // otherwise the typed name would count as keys
  byId("find").focus();
}

function closeSearch() {
  digits = "";
  byId("find").value = "";
  byId("find").blur();
}

function searchAction({ key, timeStamp, isComposing }) {
  if (key === "Escape") return closeSearch;
  if (key !== "Enter" || isComposing) return null;
  const text = byId("find").value.trim();
  const [best] = text ? matching(state.classes, codes, text) : [];
  return () => {
    if (best === undefined) return;
    closeSearch();
    answer(best, timeStamp);
  };
}

function actionOf(event) {
  const key = keyOf(event);
  if (event.target === byId("find")) return searchAction(event);
  if (event.ctrlKey || event.metaKey || event.altKey) return key === "Z" && !event.altKey && !event.shiftKey ? undo : null;
  const hasNumbers = codes[0].length > 1;
  if (hasNumbers && /^[A-Z]$|^\p{L}$/u.test(key)) return void openSearch(); // the letter goes into the field
  const skip = () => answer(SKIP, event.timeStamp);
  const actions = {
    " ": skip, S: skip, Backspace: digits ? closeSearch : undo, U: undo, Z: zoom, "+": zoom, F: openSearch, "/": openSearch,
    Escape: closeSearch, ArrowLeft: () => step(-1), ArrowRight: () => step(1),
  };
  return actions[key] ?? (/^[0-9A-Z]$/.test(key) ? () => typeCode(key, event.timeStamp) : null);
}

document.addEventListener("keydown", (event) => {
  if (!state) return;
  const action = actionOf(event);
  const isHeld = event.repeat && !event.key.startsWith("Arrow"); // a held key would label images unseen
  if (action || (isHeld && event.key === "Enter")) event.preventDefault();
  if (!action || isHeld) return;
  action();
  draw();
});

function onClick(target, action) {
  target.addEventListener("mousedown", (event) => event.preventDefault()); // with the focus, Enter would repeat it
  target.addEventListener("click", (event) => {
    if (!state) return;
    closeSearch();
    action(event);
    draw();
  });
  return target;
}

// What the page shows

/** An element without text is hidden. An unchanged text stays, so that a selection in it does too. */
function setText(id, text) {
  if (byId(id).textContent !== text) byId(id).textContent = text;
  byId(id).hidden = !text;
}

const sentence = (text) => text && `${text[0].toUpperCase()}${text.slice(1)}${text.endsWith(":") ? "" : "."}`;

function draw() {
  drawSaving();
  if (!state) return;
  pictures.want(fromCurrent());
  drawBatch();
  drawPicture();
  drawReadiness();
  drawCaption();
  drawButtons();
  drawProgress();
}

function drawSaving() {
  const waiting = link.unsaved.length;
  const lost = waiting ? `${counted(waiting, "answer")} not saved` : "";
  const cause = link.failure || "The server is slow to answer.";
  setText("error", isBlocked() ? `${lost && `${lost}. `}${cause} This page keeps trying.` : "");
  setText("saved", isBlocked() ? lost || "Stopped" : waiting ? "Saving…" : "✓ All saved");
  byId("saved").classList.toggle("bad", isBlocked());
}

function drawPicture() {
  const picture = pictures.get(current) ?? null;
  const [headline, reason] = messageFor(picture);
  setText("headline", headline);
  setText("reason", reason);
  byId("message").hidden = !headline;
  if (picture === shown) return;
  shown = picture;
  seenAt = Infinity;
  byId("view").replaceChildren(...(picture?.image ? [figureOf(picture)] : []));
  tiles.get(current)?.scrollIntoView({ block: "nearest", inline: "center" });
  if (picture) startLooking(picture);
}

/** The time to look begins after the frame that paints the picture. A hidden tab paints none. */
async function startLooking(picture) {
  await new Promise(requestAnimationFrame);
  await new Promise(requestAnimationFrame);
  if (picture !== shown) return;
  seenAt = performance.now() + SEEN_MS;
  drawReadiness();
}

function drawReadiness() {
  const wait = readyAt() - performance.now();
  byId("view").ariaBusy = String(wait > 0);
  clearTimeout(readyTimer);
  if (wait > 0 && wait < Infinity) readyTimer = setTimeout(drawReadiness, wait);
}

function messageFor(picture) {
  if (picture?.broken) return ["This image cannot be shown. Skip it.", picture.broken];
  if (picture) return ["", ""];
  if (current !== null) return ["Loading the image…", ""];
  if (isBlocked()) return ["Waiting for the server…", ""];
  const done = state.isTest ? "All images for the test have an answer." : "No image is left to label.";
  if (state.isDone && !link.unsaved.length) return [done, "Press Ctrl-C in the terminal."];
  if (state.problem) return ["The next images could not be chosen.", state.problem];
  if (state.batch.length || !state.isEncoding) return ["Choosing the next images…", ""];
  return ["Encoding images…", `The batch comes when ${number(state.needed)} without a label are encoded.`];
}

function figureOf({ image, width, height, crop }) {
  const figure = element("figure");
  figure.style.setProperty("--ratio", width / height);
  figure.append(image);
  if (crop) figure.appendChild(element("div", { className: "crop" })).style.inset = crop.map((gap) => `${100 * gap}%`).join(" ");
  return figure;
}

function drawCaption() {
  const place = state.batch.findIndex(({ id }) => id === current);
  const about = [
    shown?.image && `${number(shown.width)} × ${number(shown.height)}`,
    shown?.frames > 1 && `the model sees only this first of ${number(shown.frames)} frames`,
    shown?.crop && "the model sees only the framed part",
  ];
  setText("place", place < 0 ? "" : `${place + 1} of ${state.batch.length}`);
  setText("name", place < 0 ? "" : showsNames ? state.batch[place].name : "show file name");
  setText("about", about.filter(Boolean).join(" · "));
}

function drawBatch() {
  const ids = [...batch.keys()];
  if (String(ids) !== String([...tiles.keys()])) {
    tiles.clear();
    ids.forEach((id) => tiles.set(id, newTile(id)));
    byId("batch").replaceChildren(...tiles.values());
  }
  for (const [id, tile] of tiles) {
    const source = pictures.get(id)?.image?.src;
    if (source && tile.firstChild.src !== source) tile.firstChild.src = source;
    tile.lastChild.textContent = wordFor(answerOf(id));
    tile.ariaCurrent = String(id === current);
    tile.classList.toggle("answered", answerOf(id) !== null);
    tile.classList.toggle("unsaved", Boolean(unsavedOf(id)));
  }
}

function newTile(id) {
  const tile = element("button", { ariaLabel: `Image ${tiles.size + 1}`, tabIndex: -1 });
  tile.append(element("img", { alt: "" }), element("span"));
  return onClick(tile, () => moveTo(id));
}

function drawClasses() {
  codes = codesOf(state.classes);
  const hasNumbers = codes[0].length > 1;
  state.classes.forEach((name, value) => {
    const button = byId("classes").appendChild(element("button"));
    button.append(element("kbd", { textContent: codes[value] }), element("bdi", { textContent: name }), element("small", { title: "labels so far" }));
    onClick(button, (event) => answer(value, event.timeStamp));
  });
  document.body.classList.toggle("several", codes.length > 8);
  document.body.classList.toggle("many", codes.length > 14);
  byId("find").hidden = codes.length <= 14;
  byId("find").placeholder = hasNumbers ? "Press a number, or type a name and Enter" : "Find a class (F)";
}

function drawButtons() {
  const text = byId("find").value.trim();
  const found = matching(state.classes, codes, text);
  const given = answerOf(current);
  [...byId("classes").children].forEach((button, value) => {
    button.hidden = !found.includes(value) || !codes[value].startsWith(digits);
    button.disabled = isBlocked() || Boolean(shown?.broken);
    button.ariaPressed = String(given === value);
    button.classList.toggle("best", Boolean(text) && value === found[0]);
    button.lastChild.textContent = number(state.counts[value]);
  });
  byId("skip").ariaPressed = String(given === SKIP);
  byId("skip").disabled = isBlocked();
  byId("undo").disabled = isBlocked() || (state.undo === null && !link.unsaved.length);
}

function drawProgress() {
  const { accuracy, images, encoded, labelled } = state;
  const basis = `Tested after each batch, on ${counted(state.random, "random image")} and any earlier labels.`;
  const doubt = state.skippedRandom ? " The accuracy leaves them out, so it may be too high." : "";
  setText("title", `Label ${state.folder}${state.isTest ? " for the test" : ""}`);
  setText("accuracy", accuracy ? `${percent(accuracy.value)} %` : "");
  setText("interval", accuracy ? `(95 % interval: ${percent(accuracy.low)} to ${percent(accuracy.high)} %)` : "");
  setText("tested", accuracy ? basis : state.isScoring && labelled ? "It is being computed…" : "It needs more labels.");
  setText("skipped-random", `${counted(state.skippedRandom, "random image")} skipped.${doubt}`);
  setText("counts", `${number(labelled)} labelled and ${number(state.skipped)} skipped, of ${counted(images, "image")}`);
  setText("encoded", `Encoded ${number(encoded)} of ${number(images)}.${batch.size ? " You can label meanwhile." : ""}`);
  Object.assign(byId("encoded-share"), { max: images, value: encoded });
  byId("encoding").hidden = !state.isEncoding;
  setText("problem", state.warnings.join("\n"));
  setText("table", state.table);
  setText("testing", sentence(state.testing));
  setText("advice", sentence(state.advice));
  setText("commands", state.commands.join("\n"));
  if (state.isDone) byId("next").open = true;
}

onClick(byId("skip"), (event) => answer(SKIP, event.timeStamp));
onClick(byId("undo"), undo);
onClick(byId("name"), () => (showsNames = !showsNames));
byId("view").addEventListener("click", (event) => event.target.closest("figure") && zoom(event));
byId("find").addEventListener("input", draw);
window.addEventListener("beforeunload", (event) => link.unsaved.length && event.preventDefault());
link.run(heard);
