// Draws the frames of src/ui/animation.rs as text cells. User-written text reaches the page only through textContent.
"use strict";
const $ = (id) => document.getElementById(id);
const LINE = 1.16; // a row's height in em: vertical lines must connect

const palette = document.head.appendChild(document.createElement("style"));
const paint = (looks) => {
  const colour = (number) => "#" + number.toString(16).padStart(6, "0");
  const rule = (ink, ground, n) => `.l${n}{color:${colour(ink)};background:${colour(ground)}}`;
  const kinds = ["font-weight:bold", "font-style:italic", "text-decoration:underline", "opacity:.6"];
  palette.textContent =
    looks.map(([ink, ground, , , kind], n) =>
      rule(ink, ground, n) + `.l${n}{${kinds.filter((_, bit) => kind & (1 << bit)).join(";")}}`).join("") +
    "@media (prefers-color-scheme: light), print {" +
    looks.map(([, , ink, ground], n) => rule(ink, ground, n)).join("") + "}";
};

class Screen {
  constructor(place, film) {
    this.film = film;
    this.rows = Array.from({ length: film.rows }, () => document.createElement("div"));
    place.replaceChildren(...this.rows);
    this.clear();
  }
  clear() {
    this.at = -1;
    this.cells = new Array(this.film.cols * this.film.rows).fill(" ");
    this.looks = new Array(this.cells.length).fill(0);
    this.changed = new Set(this.rows.keys());
  }
  show(frame) {
    if (frame < this.at) this.clear();
    while (this.at < frame) this.apply(this.film.frames[++this.at]);
    for (const row of this.changed) this.draw(row);
    this.changed.clear();
  }
  apply(changes) {
    let cell = 0;
    for (let n = 0; n < changes.length; n += 3) {
      cell += changes[n];
      for (const character of changes[n + 2]) {
        this.cells[cell] = character;
        this.looks[cell] = changes[n + 1];
        this.changed.add(Math.floor(cell / this.film.cols));
        cell += 1;
      }
    }
  }
  draw(row) {
    const [from, end] = [row * this.film.cols, (row + 1) * this.film.cols];
    const runs = [];
    for (let cell = from, first = from; cell < end; cell += 1) {
      if (cell + 1 < end && this.looks[cell + 1] === this.looks[first]) continue;
      // A glyph from a fallback font may be wider, so non-ASCII glyphs get a box of their cells' width.
      for (const [part] of this.cells.slice(first, cell + 1).join("").matchAll(/[ -~]+|([^ -~])(?:\1|\u0001)*/gu)) {
        const run = document.createElement("span");
        run.className = "l" + this.looks[first];
        run.textContent = part.replaceAll("\u0001", "");
        run.style.width = [...part].length + "ch";
        runs.push(run);
      }
      first = cell + 1;
    }
    this.rows[row].replaceChildren(...runs);
  }
}

/// Scales the screen to the available space.
const fit = (place, film) => {
  const probe = document.createElement("span");
  probe.textContent = "0".repeat(100);
  probe.style.cssText = "position:absolute;visibility:hidden;font-size:100px";
  place.append(probe);
  const wide = probe.getBoundingClientRect().width / 10000;
  probe.remove();
  const room = place.parentElement.clientWidth / (film.cols * wide);
  // The heading above and the controls below stay visible.
  const around = place.offsetTop + place.parentElement.offsetHeight - place.offsetHeight + 16;
  const tall = Math.max(innerHeight - around, innerHeight * 0.6) / (film.rows * LINE);
  const size = Math.floor(Math.min(room, Math.max(tall, 9)) * 20) / 20;
  place.style.fontSize = size + "px";
  // Whole pixels leave no gaps between rows.
  place.style.setProperty("--row", Math.floor(size * LINE) + "px");
};
