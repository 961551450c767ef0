// Plays an animation next to the lesson's text. A live animation keeps growing, and `live` is notified of each seek and answer.
const player = (film, live) => {
  const SPEEDS = [0.25, 0.5, 1, 2, 4, 8, 16, 32, 64];
  const texts = $("texts").getElementsByTagName("article");
  const calm = matchMedia("(prefers-reduced-motion: reduce)");
  const screen = new Screen($("screen"), film);
  let last = 0;

  // ---- Time. `text` is the one shown; playback is paused at it while `stands`.

  let [frame, text, speed] = [0, -1, 2];
  let [playing, stands, since] = [false, false, 0];
  const answers = new Map();

  const clock = (at) => {
    const seconds = Math.floor((at * film.ms) / 1000);
    return Math.floor(seconds / 60) + ":" + String(seconds % 60).padStart(2, "0");
  };
  const choices = (n) => [...(texts[n]?.querySelectorAll(".choices button") ?? [])];
  const step = (n) => Number(texts[n]?.dataset.step);
  // A vote can be changed for as long as the presenter asks.
  const asks = () => choices(text).length > 0 && (live ? film.asks === step(text) : stands && !answers.has(step(text)));
  const isRight = ({ dataset }) => answers.has(Number(dataset.of)) ? answers.get(Number(dataset.of)) === Number(dataset.right) : undefined;
  // Screen readers announce a text again each time it is set.
  const write = (place, words) => place.textContent === words || (place.textContent = words);

  const tell = () => {
    [...texts].forEach((one, n) => (one.hidden = n !== text));
    document.body.classList.toggle("asks", asks());
    choices(text).forEach((one, n) => {
      one.disabled = !asks();
      one.setAttribute("aria-pressed", answers.get(step(text)) === n);
    });
    const verdict = texts[text]?.querySelector(".verdict");
    if (verdict) write(verdict, { true: "✔ Right:", false: "✖ Not quite. The answer is:" }[isRight(verdict)] ?? "The answer is:");
    $("on").hidden = !stands || asks() || frame === last;
    $("end").hidden = Boolean(live) || texts.length === 0 || frame < last;
    const right = new Set([...$("texts").querySelectorAll(".verdict")].filter(isRight).map((one) => one.dataset.of)).size;
    write($("end"), "This is the end of the lesson." + (answers.size > 0 ? ` You answered ${right} of ${answers.size} questions correctly.` : ""));
    const moves = playing || (live && frame === last);
    write($("play"), moves ? "❚❚ Pause" : "▶ Play");
    $("play").setAttribute("aria-label", moves ? "Pause" : "Play");
    $("bar").value = frame;
    const pace = speed === 2 ? "" : ` ×${SPEEDS[speed]}`;
    $("clock").textContent = `${clock(frame)} of ${clock(last)}${pace}`;
    $("bar").setAttribute("aria-valuetext", $("clock").textContent);
    $("act").textContent = film.marks.findLast(([at]) => at <= frame)?.[1] ?? "";
    live?.moved(frame, texts[text]);
  };

  const stand = (n) => {
    [text, frame, stands, playing] = [n, film.stops[n], true, false];
    screen.show(frame);
    tell();
  };
  /// Advances to a frame, but not past the next text.
  const advance = (to) => {
    const next = film.stops.findIndex((at) => at > frame);
    if (next >= 0 && film.stops[next] <= to) return stand(next);
    frame = Math.min(to, last);
    playing &&= frame < last;
    screen.show(frame);
    tell();
  };
  const seek = (to) => {
    frame = Math.max(0, Math.min(Math.round(to), last));
    const there = film.stops.indexOf(frame);
    if (there >= 0) return stand(there);
    [text, stands] = [film.stops.findLastIndex((at) => at <= frame), false];
    screen.show(frame);
    tell();
  };
  let clockwork;
  const run = () => {
    if (!playing) return;
    const now = performance.now();
    const frames = Math.floor(((now - since) * SPEEDS[speed]) / film.ms);
    // With reduced motion, show one frame per second.
    if (frames > 0 && (!calm.matches || now - since >= 1000)) {
      since += (frames * film.ms) / SPEEDS[speed];
      advance(frame + frames);
    }
    clockwork = setTimeout(run, 40);
  };
  const play = () => {
    if (asks() && !live) return choices(text)[0].focus();
    if (frame === last) return seek(live ? last - 1 : 0);
    [playing, stands, since] = [true, false, performance.now()];
    // A text right after this one needs no animation in between.
    if (film.stops.includes(frame + 1)) advance(frame + 1);
    else tell();
    clearTimeout(clockwork);
    run();
  };
  const toggle = () => {
    if (!playing) return play();
    playing = false;
    tell();
  };
  const pace = (by) => {
    speed = Math.max(0, Math.min(speed + by, SPEEDS.length - 1));
    tell();
  };
  const mark = (forward) => {
    const found = forward ? film.marks.find(([at]) => at > frame) : film.marks.findLast(([at]) => at < frame);
    seek(found ? found[0] : forward ? last : 0);
  };
  const answer = (n) => {
    if (!asks() || !choices(text)[n]) return;
    answers.set(step(text), n);
    if (!live) return play();
    live.answered(step(text), n);
    tell();
  };

  // ---- Keys as in the terminal, buttons and the bar.

  const seconds = (n) => () => seek(frame + (n * 1000) / film.ms);
  const keys = {
    " ": toggle, ArrowLeft: seconds(-5), ArrowRight: seconds(5), PageUp: seconds(-60), PageDown: seconds(60),
    Home: () => seek(0), End: () => seek(last), "<": () => pace(-1), ">": () => pace(1), "[": () => mark(false),
    "]": () => mark(true), ".": () => { playing = false; advance(frame + 1); }, t: live && (() => seek(last)),
  };
  addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const act = /^[1-9]$/.test(event.key) ? () => answer(event.key - 1) : keys[event.key];
    if (!act || (event.key === " " && event.target.closest("button, summary"))) return;
    event.preventDefault();
    act();
  });
  const buttons = { play: toggle, on: play, now: keys.t, back: keys["["], next: keys["]"], slower: keys["<"], faster: keys[">"] };
  for (const [id, act] of Object.entries(buttons)) $(id)?.addEventListener("click", act);
  $("texts").addEventListener("click", (event) => answer(choices(text).indexOf(event.target.closest("button"))));
  $("bar").addEventListener("input", () => seek(Number($("bar").value)));
  addEventListener("resize", () => fit($("screen"), film));

  /// Picks up the frames added since the last call. A viewer at the end stays at the end.
  const grown = () => {
    const wasAtEnd = frame === last;
    $("bar").max = last = film.frames.length - 1;
    const layout = texts.length > 0 ? "lesson" : "bare";
    if (document.querySelector("main").className !== layout) {
      document.querySelector("main").className = layout;
      fit($("screen"), film);
    }
    film.marks.filter(([, , isChapter]) => isChapter).forEach(([at, name], n) => {
      const button = $("marks").children[n] ?? $("marks").appendChild(document.createElement("button"));
      button.style.left = (100 * at) / last + "%";
      button.title = button.ariaLabel = name;
      button.onclick = () => seek(at);
    });
    if (live && wasAtEnd) seek(last);
    else tell();
  };

  // ---- In print, all texts appear in sequence, with their frames.

  addEventListener("beforeprint", () => {
    [...texts].forEach((one, n) => {
      one.hidden = false;
      if (!["look", "reveal"].includes(one.dataset.kind)) return;
      const still = document.createElement("div");
      still.className = "still";
      one.prepend(still);
      new Screen(still, film).show(film.stops[n]);
    });
  });
  addEventListener("afterprint", () => {
    document.querySelectorAll(".still").forEach((still) => still.remove());
    tell();
  });

  document.body.classList.add("plays");
  return { grown, seek };
};
