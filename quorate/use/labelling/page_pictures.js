// Loads the pictures of a batch ahead of the user, and keeps them in memory only.

const AT_ONCE = 2;
const NEAR = 30; // so many pictures on either side of the current one are kept

export class Pictures {
  #found = new Map();
  #loading = new Set();
  #wanted = [];

  constructor(changed) {
    this.changed = changed;
  }

  /** { image, width, height, frames, crop } or { broken: reason }; undefined while it is loading. */
  get(id) {
    return this.#found.get(id);
  }

  /** ids: the batch, beginning with the current image and ending with the one before it. */
  want(ids) {
    this.#wanted = ids.filter((_, place) => place < NEAR || place >= ids.length - NEAR);
    for (const [id, picture] of this.#found) {
      if (this.#wanted.includes(id)) continue;
      if (picture.image) URL.revokeObjectURL(picture.image.src);
      this.#found.delete(id);
    }
    const missing = this.#wanted.filter((id) => !this.#found.has(id) && !this.#loading.has(id));
    missing.slice(0, AT_ONCE - this.#loading.size).forEach((id) => this.#load(id));
  }

  async #load(id) {
    this.#loading.add(id);
    try {
      this.#found.set(id, await fetched(id));
    } catch {
      await new Promise((resolve) => setTimeout(resolve, 1000)); // the link reports a server that is away
    }
    this.#loading.delete(id);
    this.want(this.#wanted);
    this.changed();
  }
}

async function fetched(id) {
  const response = await fetch(`pictures/${id}`);
  if (response.status === 422) return { broken: (await response.json()).error };
  if (!response.ok) throw new Error(response.statusText);
  const image = new Image();
  image.src = URL.createObjectURL(await response.blob());
  await new Promise((resolve, reject) => Object.assign(image, { onload: resolve, onerror: reject }));
  Object.assign(image, { alt: "The image to label", decoding: "sync", draggable: false });
  return { image, ...JSON.parse(response.headers.get("Quorate-Picture")) };
}
