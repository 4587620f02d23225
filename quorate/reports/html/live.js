// Keeps the live page up to date: it fetches the page again, and changes only what differs.
"use strict";

const EVERY_MS = 2000;
const TIMEOUT_MS = 8000;
let answered = new Date();

// Unlike a replacement, this keeps the focus, the selection, and what the reader has unfolded.
function update(node, wanted) {
  if (node.nodeName !== wanted.nodeName || node.id !== wanted.id) {
    node.replaceWith(wanted.cloneNode(true));
  } else if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.nodeValue !== wanted.nodeValue) node.nodeValue = wanted.nodeValue;
  } else if (!node.isEqualNode(wanted)) {
    updateAttributes(node, wanted);
    updateChildren(node, wanted);
  }
}

function updateAttributes(node, wanted) {
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) node.setAttribute(name, value);
}

function updateChildren(node, wanted) {
  wanted.childNodes.forEach((child, place) => {
    if (place < node.childNodes.length) update(node.childNodes[place], child);
    else node.append(child.cloneNode(true));
  });
  while (node.childNodes.length > wanted.childNodes.length) node.lastChild.remove();
}

function showOutage(isOut) {
  document.getElementById("answered").textContent = answered.toLocaleString();
  document.getElementById("outage").hidden = !isOut;
  document.body.classList.toggle("outage", isOut);
  if (isOut) document.title = "No answer · Quorate";
}

async function refresh() {
  // Without the user and the password that the address may have: fetch refuses those.
  const answer = await fetch(location.origin + location.pathname, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  if (!answer.ok || !page.getElementById("live")) throw new Error(`status ${answer.status}`);
  update(document.getElementById("live"), page.getElementById("live"));
  document.title = page.title;
  answered = new Date();
}

async function keepRefreshing() {
  await refresh().then(() => showOutage(false), () => showOutage(true));
  setTimeout(keepRefreshing, EVERY_MS);
}

setTimeout(keepRefreshing, EVERY_MS);
