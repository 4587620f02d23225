// Names of files and classes come from users, so they enter the page only through textContent.
"use strict";

const element = (id) => document.getElementById(id);
let token = ""; // only in this variable: not in the address, a cookie or the browser's storage
let model = null;
let latest = null; // the file that was chosen last; answers for earlier ones are dropped

function show(id, text) {
  element(id).textContent = text;
  element(id).hidden = !text;
}

async function ask(path, options = {}) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const response = await fetch(path, { ...options, headers }).catch(() => {
    throw new Error("the server does not answer");
  });
  if (response.status === 401) {
    element("login").hidden = false;
    element("drop").hidden = true;
    throw new Error(token ? "the token is wrong" : "");
  }
  const body = await response.json().catch(() => ({ error: `the server answered ${response.status}` }));
  if (!response.ok) throw new Error(body.error);
  return body;
}

async function connect() {
  try {
    model = await ask("model");
  } catch (error) {
    show("error", error.message);
    return;
  }
  const which = model.description ? `: ${model.description}` : "";
  show("model", `Model ${model.run}, version ${model.version}, with ${model.classes.length} classes${which}`);
  show("missing", model.flags.includes("unfamiliar") ? "" : "This model cannot flag unfamiliar images.");
  show("error", "");
  element("login").hidden = true;
  element("drop").hidden = false;
}

function showAnswer(file, answer) {
  show("name", file.name);
  element("unfamiliar").hidden = !answer.unfamiliar;
  element("unsure").hidden = !answer.unsure;
  show("labels", answer.labels ? `Labels: ${answer.labels.join(", ") || "none"}` : "");
  element("classes").replaceChildren();
  for (const one of answer.top) {
    const row = element("classes").insertRow();
    row.insertCell().textContent = one.class;
    row.insertCell().textContent = `${(100 * one.probability).toFixed(1)} %`;
    row.insertCell().append(Object.assign(document.createElement("progress"), { value: one.probability }));
  }
  element("mapped").replaceChildren(...answer.top.map((one) => new Option(one.class, one.class)));
  element("map").hidden = true;
  const preview = element("preview");
  URL.revokeObjectURL(preview.src);
  preview.hidden = true; // until it has loaded: browsers cannot show DICOM or TIFF
  preview.src = URL.createObjectURL(new Blob([file], { type: "application/octet-stream" }));
  element("answer").hidden = false;
}

async function classify(files) {
  if (!files.length || element("drop").hidden) return;
  const file = (latest = files[0]);
  element("answer").hidden = true;
  show("error", "");
  element("status").textContent = "Classifying …";
  try {
    if (files.length > 1) throw new Error(`it came with ${files.length - 1} more; drop one image at a time`);
    if (file.size > model.max_upload_bytes) throw new Error(`it is larger than ${model.max_upload_bytes / 1e6} MB`);
    const answer = await ask("predict?top=5", { method: "POST", body: file });
    if (file === latest) showAnswer(file, answer);
  } catch (error) {
    if (file === latest) show("error", `${file.name}: ${error.message}`);
  }
  if (file === latest) element("status").textContent = "";
}

async function showMap() {
  const [file, name] = [latest, element("mapped").value];
  const isWanted = () => file === latest && name === element("mapped").value;
  element("map").hidden = true;
  show("error", "");
  try {
    const found = await ask(`map?class=${encodeURIComponent(name)}`, { method: "POST", body: file });
    if (!isWanted()) return;
    const picture = (key) => Object.assign(new Image(), { alt: key, src: `data:image/jpeg;base64,${found[key]}` });
    element("pictures").replaceChildren(picture("image"), picture("map"));
    element("map").hidden = false;
  } catch (error) {
    if (isWanted()) show("error", error.message);
  }
}

element("explain").addEventListener("submit", (event) => {
  event.preventDefault();
  showMap();
});
element("mapped").addEventListener("change", showMap);
element("login").addEventListener("submit", (event) => {
  event.preventDefault();
  token = element("token").value.trim().replace(/[^!-~]/g, "?"); // a header cannot hold other characters
  element("token").value = "";
  connect();
});
element("file").addEventListener("change", (event) => {
  classify([...event.target.files]);
  event.target.value = ""; // so that the same file can be chosen again
});
element("preview").addEventListener("load", (event) => (event.target.hidden = false));
document.addEventListener("dragover", (event) => {
  event.preventDefault();
  element("drop").classList.add("over");
});
document.addEventListener("dragleave", () => element("drop").classList.remove("over"));
document.addEventListener("drop", (event) => {
  event.preventDefault();
  element("drop").classList.remove("over");
  classify([...event.dataTransfer.files]);
});
connect();
