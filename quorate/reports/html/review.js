// The page of `quorate review`. An answer is the sorted numbers of an image's classes; null is unchecked.
// Names are set only as text, and the cells of the saved file come ready from Quorate.
"use strict";

const byId = (id) => document.getElementById(id);
const { file, hasSeveralLabels, classes, images } = JSON.parse(byId("data").textContent);
const cards = [...document.querySelectorAll(".card")];
const zoom = byId("zoom");
const answers = images.map(stored);
const answered = []; // the places of the images, in the order of their answers
let current = Math.max(0, answers.indexOf(null));

function stored(image) {
  try {
    const answer = JSON.parse(localStorage.getItem(`quorate-${image.key}`));
    return answer.every((number) => classes[number]) ? answer : null;
  } catch {
    return null;
  }
}

function set(place, answer) {
  answers[place] = answer;
  try {
    if (answer) localStorage.setItem(`quorate-${images[place].key}`, JSON.stringify(answer));
    else localStorage.removeItem(`quorate-${images[place].key}`);
  } catch {
    byId("forgets").hidden = false;
  }
  byId("saved").hidden = true;
  drawCard(place);
}

const isSame = (one, other) => String(one) === String(other) && one !== null;

function sentence(place) {
  const answer = answers[place];
  if (!answer) return "";
  if (isSame(answer, images[place].labels)) return "✓ kept";
  if (!answer.length && !hasSeveralLabels) return "✓ left out";
  return `✓ changed to ${answer.map((number) => classes[number].name).join(", ") || "no label"}`;
}

function drawCard(place) {
  const [card, answer, image] = [cards[place], answers[place], images[place]];
  card.classList.toggle("checked", answer !== null);
  card.querySelector(".answer").textContent = sentence(place);
  card.querySelector("[data-do=keep]").setAttribute("aria-pressed", isSame(answer, image.labels));
  card.querySelector("[data-do=suggest]")?.setAttribute("aria-pressed", isSame(answer, image.suggested));
}

function draw() {
  const checked = answers.filter(Boolean).length;
  const changed = answers.filter((answer, place) => answer && !isSame(answer, images[place].labels)).length;
  byId("progress").textContent = `${checked} of ${images.length} checked, ${changed} changed`;
  byId("save").disabled = !checked;
  cards.forEach((card, place) => card.classList.toggle("current", place === current));
  if (!zoom.open) return;
  const picture = cards[current].querySelector("img");
  byId("large").hidden = !picture;
  if (picture) byId("large").src = picture.src;
  byId("caption").replaceChildren(...cards[current].querySelector("figcaption").cloneNode(true).childNodes);
  byId("answer").textContent = sentence(current);
  byId("place").textContent = `${current + 1} of ${images.length}`;
  const labels = answers[current] ?? images[current].labels;
  classButtons.forEach((button, number) => button.setAttribute("aria-pressed", labels.includes(number)));
}

function move(place) {
  current = Math.min(images.length - 1, Math.max(0, place));
  byId("large").classList.remove("closer");
  cards[current].scrollIntoView({ block: "nearest" });
  (zoom.open ? zoom : cards[current]).focus({ preventScroll: true });
}

function answer(labels, { stay = false } = {}) {
  set(current, labels);
  answered.push(current);
  if (!stay) move(current + 1);
}

function choose(number) {
  if (!classes[number]) return;
  if (!hasSeveralLabels) return answer([number]);
  const labels = answers[current] ?? images[current].labels;
  const toggled = labels.includes(number) ? labels.filter((other) => other !== number) : [...labels, number];
  answer(toggled.sort((a, b) => a - b), { stay: true });
}

const actions = {
  back: () => move(current - 1),
  next: () => move(current + 1),
  // Among several labels, Keep confirms those that have just been switched. On a card it restores the given ones.
  keep: (how) => answer((hasSeveralLabels && !how?.stay && answers[current]) || images[current].labels, how),
  suggest: (how) => answer(images[current].suggested, how),
  drop: () => hasSeveralLabels || answer([]),
  undo() {
    // An answer moves on to the next image, so on an unchecked one it is the last answer that is meant.
    move(answers[current] ? current : (answered.findLast((place) => answers[place]) ?? current));
    set(current, null);
  },
  zoom() {
    if (zoom.open) zoom.close();
    else zoom.showModal();
    move(current);
  },
  find() {
    if (!zoom.open) actions.zoom();
    byId("find").hidden = false; // otherwise the typed name would count as keys
    byId("find").focus();
  },
};
const keys = { arrowleft: "back", arrowright: "next", k: "keep", s: "suggest", x: "drop", u: "undo", z: "zoom", f: "find" };

const classButtons = classes.map(({ name }, number) => {
  const button = byId("classes").appendChild(document.createElement("button"));
  if (number < 9) button.append(Object.assign(document.createElement("kbd"), { textContent: number + 1 }), " ");
  button.append(name);
  button.addEventListener("click", () => choose(number));
  return button;
});

function filterClasses() {
  const text = byId("find").value.toLowerCase();
  classButtons.forEach((button, number) => (button.hidden = !classes[number].name.toLowerCase().includes(text)));
}

function chooseFound() {
  const text = byId("find").value.toLowerCase();
  const exact = classes.findIndex(({ name }) => name.toLowerCase() === text);
  if (text) choose(exact >= 0 ? exact : classButtons.findIndex((button) => !button.hidden));
  byId("find").value = "";
  filterClasses();
  zoom.focus();
}

function lookCloser(event) {
  const [view, box] = [byId("view"), byId("large").getBoundingClientRect()];
  byId("large").classList.toggle("closer");
  view.scrollLeft = ((event.clientX - box.left) / box.width) * view.scrollWidth - view.clientWidth / 2;
  view.scrollTop = ((event.clientY - box.top) / box.height) * view.scrollHeight - view.clientHeight / 2;
}

function save() {
  const rows = answers.flatMap((labels, place) => {
    const cells = labels?.map((number) => classes[number].cell);
    return cells ? (cells.length ? cells : [""]).map((cell) => `${images[place].cell},${cell}\r\n`) : [];
  });
  const href = URL.createObjectURL(new Blob(["\ufeffpath,label\r\n", ...rows], { type: "text/csv" }));
  Object.assign(document.createElement("a"), { href, download: file }).click();
  byId("saved").hidden = false;
}

document.addEventListener("click", ({ target }) => {
  const card = target.closest(".card");
  if (card) current = cards.indexOf(card);
  actions[target.closest("[data-do]")?.dataset.do]?.({ stay: Boolean(card) });
  draw();
});

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || !images.length) return;
  const action = keys[event.key.toLowerCase()];
  if (event.repeat && action !== "back" && action !== "next") return; // a held key would check images unseen
  if (event.target === byId("find")) {
    if (event.key !== "Enter") return;
    chooseFound();
  } else if (action) actions[action]();
  else if (/^[1-9]$/.test(event.key)) choose(event.key - 1);
  else return;
  event.preventDefault();
  draw();
});

window.addEventListener("storage", () => {
  images.forEach((image, place) => (answers[place] = stored(image))); // the page is open in another tab too
  cards.forEach((_, place) => drawCard(place));
  draw();
});

byId("find").hidden = classes.length <= 9;
byId("find").addEventListener("input", filterClasses);
byId("large").addEventListener("click", lookCloser);
byId("save").addEventListener("click", save);
cards.forEach((_, place) => drawCard(place));
draw();
