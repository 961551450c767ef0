// Draws the frames of src/ui/animation.rs as text cells. User-written text reaches the page only through textContent.
"use strict";
const $ = (id) => document.getElementById(id);
const LINE = 1.16; // a row's height in em: vertical lines must connect

const palette = document.head.appendChild(document.createElement("style"));
const paint = (styles) => {
  const colour = (number) => "#" + number.toString(16).padStart(6, "0");
  const rule = (foreground, background, n) => `.l${n}{color:${colour(foreground)};background:${colour(background)}}`;
  const kinds = ["font-weight:bold", "font-style:italic", "text-decoration:underline", "opacity:.6"];
  palette.textContent =
    styles.map(([foreground, background, , , kind], n) =>
      rule(foreground, background, n) + `.l${n}{${kinds.filter((_, bit) => kind & (1 << bit)).join(";")}}`).join("") +
    "@media (prefers-color-scheme: light), print {" +
    styles.map(([, , foreground, background], n) => rule(foreground, background, n)).join("") + "}";
};

// A frame has two pictures: a wide one, and below it one for phones.
const phone = matchMedia("screen and (max-width: 620px)");
const picture = ({ cols, rows, narrow }) => phone.matches ? { top: rows, cols: narrow[0], rows: narrow[1] } : { top: 0, cols, rows };

class Screen {
  constructor(container, animation) {
    Object.assign(this, { animation, picture: picture(animation) });
    this.rows = Array.from({ length: this.picture.rows }, () => document.createElement("div"));
    container.replaceChildren(...this.rows);
    this.clear();
  }
  clear() {
    this.at = -1;
    this.cells = new Array(this.animation.cols * (this.picture.top + this.picture.rows)).fill(" ");
    this.styles = new Array(this.cells.length).fill(0);
    this.changed = new Set(this.rows.keys());
  }
  show(frame) {
    if (frame < this.at) this.clear();
    while (this.at < frame) this.apply(this.animation.frames[++this.at]);
    for (const row of this.changed) if (this.rows[row]) this.draw(row);
    this.changed.clear();
  }
  apply(changes) {
    let cell = 0;
    for (let n = 0; n < changes.length; n += 3) {
      cell += changes[n];
      for (const character of changes[n + 2]) {
        this.cells[cell] = character;
        this.styles[cell] = changes[n + 1];
        this.changed.add(Math.floor(cell / this.animation.cols) - this.picture.top);
        cell += 1;
      }
    }
  }
  draw(row) {
    const from = (this.picture.top + row) * this.animation.cols;
    const end = from + this.picture.cols;
    const runs = [];
    for (let cell = from, first = from; cell < end; cell += 1) {
      if (cell + 1 < end && this.styles[cell + 1] === this.styles[first]) continue;
      // A glyph from a fallback font may be wider, so non-ASCII glyphs get a box of their cells' width.
      for (const [part] of this.cells.slice(first, cell + 1).join("").matchAll(/[ -~]+|([^ -~])(?:\1|\u0001)*/gu)) {
        const run = document.createElement("span");
        run.className = "l" + this.styles[first];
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
const fit = (container, { cols, rows }) => {
  const probe = document.createElement("span");
  probe.textContent = "0".repeat(100);
  probe.style.cssText = "position:absolute;visibility:hidden;font-size:100px";
  container.append(probe);
  const cellWidth = probe.getBoundingClientRect().width / 10000;
  probe.remove();
  const sizeByWidth = container.parentElement.clientWidth / (cols * cellWidth);
  // The heading above and the controls below stay visible. A phone scrolls instead, so that the letters stay legible.
  const reservedHeight = container.getBoundingClientRect().top + scrollY + $("act").offsetHeight + $("player").offsetHeight + 32;
  const sizeByHeight = Math.max(innerHeight - reservedHeight, innerHeight * 0.6) / (rows * LINE);
  const size = Math.floor(Math.min(sizeByWidth, phone.matches ? 16 : Math.max(sizeByHeight, 11)) * 20) / 20;
  container.style.fontSize = size + "px";
  // Whole pixels leave no gaps between rows.
  container.style.setProperty("--row", Math.floor(size * LINE) + "px");
};
