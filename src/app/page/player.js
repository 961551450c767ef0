// Plays an animation next to the lesson's text. A live animation keeps growing, and `live` is notified of each seek and answer.
const player = (animation, live) => {
  const SPEEDS = [0.25, 0.5, 1, 2, 4, 8, 16, 32, 64];
  const texts = $("texts").getElementsByTagName("article");
  const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
  let screen = new Screen($("screen"), animation);
  let last = 0;

  // ---- Time. `text` is the one shown; playback is paused at it while `atStop`.

  let [frame, text, speed] = [0, -1, 2];
  let [playing, atStop, since] = [false, false, 0];
  const answers = new Map(live?.answers);

  const clock = (at) => {
    const seconds = Math.floor((at * animation.ms) / 1000);
    return Math.floor(seconds / 60) + ":" + String(seconds % 60).padStart(2, "0");
  };
  const choices = (n) => [...(texts[n]?.querySelectorAll(".choices button") ?? [])];
  const step = (n) => Number(texts[n]?.dataset.step);
  // A vote can be changed for as long as the presenter asks.
  const isAsking = () => choices(text).length > 0 && (live ? animation.asks === step(text) : atStop && !answers.has(step(text)));
  const isRight = ({ dataset }) => answers.has(Number(dataset.of)) ? answers.get(Number(dataset.of)) === Number(dataset.right) : undefined;
  // Screen readers announce a text again each time it is set.
  const write = (element, content) => element.textContent === content || (element.textContent = content);

  const isEnd = () => !live && text >= 0 && text === texts.length - 1;
  const mainLabel = () => {
    if (playing) return "❚❚ Pause";
    if (isAsking()) return "Choose an answer";
    if (frame === last) return $("onward") ? "Next lesson" : "Start again";
    return atStop && texts[text].dataset.kind === "task" ? "Play the solution" : "Continue";
  };
  const score = () => {
    const verdicts = [...$("texts").querySelectorAll(".verdict")];
    const count = (some) => new Set(some.map((one) => one.dataset.of)).size;
    const [right, all] = [count(verdicts.filter(isRight)), count(verdicts)];
    return all === 0 ? "" : ` You answered ${right} of ${all} question${all > 1 ? "s" : ""} correctly.`;
  };

  const render = () => {
    [...texts].forEach((one, n) => (one.hidden = n !== text));
    if (isAsking() && !document.body.classList.contains("asks")) scrollTo(0, 0);
    document.body.classList.toggle("asks", isAsking());
    choices(text).forEach((one, n) => {
      one.disabled = !isAsking();
      one.setAttribute("aria-pressed", answers.get(step(text)) === n);
    });
    const verdict = texts[text]?.querySelector(".verdict");
    if (verdict) write(verdict, { true: "✔ Right:", false: "Not quite. The answer is:" }[isRight(verdict)] ?? "The answer is:");
    if (verdict) verdict.dataset.was = isRight(verdict) ?? "";
    $("on").hidden = Boolean(live) || texts.length === 0;
    write($("on"), mainLabel());
    if (!live) {
      $("end").hidden = !isEnd();
      write($("score"), "This is the end of the lesson." + score());
    }
    const isMoving = playing || (live && frame === last);
    write($("play"), isMoving ? "❚❚ Pause" : "▶ Play");
    $("play").setAttribute("aria-label", isMoving ? "Pause" : "Play");
    $("bar").value = frame;
    const pace = speed === 2 ? "" : ` ×${SPEEDS[speed]}`;
    // A lesson's page skips and stretches time, so only the picture's clock is the lab's.
    const position = !live && text >= 0 ? `Text ${text + 1} of ${texts.length}` : `${clock(frame)} of ${clock(last)}`;
    $("clock").textContent = position + pace;
    $("bar").setAttribute("aria-valuetext", $("clock").textContent);
    // At a text the next action may have begun already, and it may be a task's solution.
    const from = texts.length > 0 && !live ? animation.stops[text] ?? 0 : 0;
    const action = animation.marks.findLast(([at, , isChapter]) => !isChapter && from <= at && at <= frame)?.[1] ?? "";
    const isSlowed = animation.slowed?.some(([first, end]) => first <= frame && frame <= end);
    $("act").textContent = atStop ? "" : [isSlowed && "Slowed down", action].filter(Boolean).join(" · ");
    live?.moved(frame, texts[text], frame === last);
  };

  const stopAt = (n) => {
    [text, frame, atStop, playing] = [n, animation.stops[n], true, false];
    screen.show(frame);
    render();
  };
  /// Advances to a frame, but not past the next text.
  const advance = (to) => {
    const next = animation.stops.findIndex((at) => at > frame);
    if (next >= 0 && animation.stops[next] <= to) return stopAt(next);
    frame = Math.min(to, last);
    playing &&= frame < last;
    atStop &&= frame === animation.stops[text];
    screen.show(frame);
    render();
  };
  const seek = (to) => {
    frame = Math.max(0, Math.min(Math.round(to), last));
    const stopIndex = animation.stops.indexOf(frame);
    if (stopIndex >= 0) return stopAt(stopIndex);
    [text, atStop] = [animation.stops.findLastIndex((at) => at <= frame), false];
    screen.show(frame);
    render();
  };
  let timer;
  const run = () => {
    if (!playing) return;
    const now = performance.now();
    const frames = Math.floor(((now - since) * SPEEDS[speed]) / animation.ms);
    // With reduced motion, show one frame per second.
    if (frames > 0 && (!reducedMotion.matches || now - since >= 1000)) {
      since += (frames * animation.ms) / SPEEDS[speed];
      advance(frame + frames);
    }
    timer = setTimeout(run, 40);
  };
  const play = () => (isAsking() && !live ? choices(text)[0].focus() : start());
  const start = () => {
    if (frame === last) return seek(live ? last - 1 : animation.stops[0] ?? 0);
    [playing, atStop, since] = [true, false, performance.now()];
    // A text right after this one needs no animation in between.
    if (animation.stops.includes(frame + 1)) advance(frame + 1);
    else render();
    clearTimeout(timer);
    run();
  };
  const toggle = () => {
    if (!playing) return play();
    playing = false;
    render();
  };
  const pace = (by) => {
    speed = Math.max(0, Math.min(speed + by, SPEEDS.length - 1));
    render();
  };
  const mark = (forward) => {
    const found = forward ? animation.marks.find(([at]) => at > frame) : animation.marks.findLast(([at]) => at < frame);
    seek(found ? found[0] : forward ? last : 0);
  };
  /// Goes to the next text, or back: from the animation after a text, to that text. Without texts it goes by actions.
  const turn = (forward) => {
    if (texts.length === 0) return mark(forward);
    const n = forward ? text + 1 : text - Number(atStop);
    if (n >= texts.length) seek(last);
    else stopAt(Math.max(n, 0));
    showPicture();
  };
  // On a phone the reader may have scrolled down to the end of a text.
  const showPicture = () => $("picture").getBoundingClientRect().top < 0 && $("picture").scrollIntoView();
  const proceed = () => {
    if (frame === last && $("onward")) return $("onward").click();
    if (!isAsking()) showPicture();
    toggle();
  };
  /// A presenter's remote leads through a whole lecture, and leaves the questions to the class.
  const pageDown = () => {
    if (live || playing) return turn(true);
    if (frame === last) return $("onward")?.click();
    start();
  };
  const answer = (n) => {
    if (!isAsking() || !choices(text)[n]) return;
    answers.set(step(text), n);
    if (!live) return proceed();
    live.answered(step(text), n);
    render();
  };

  // ---- Keys as in the terminal, buttons and the bar.

  const seconds = (n) => () => seek(frame + (n * 1000) / animation.ms);
  const keys = {
    " ": toggle, ArrowLeft: seconds(-5), ArrowRight: seconds(5),
    PageUp: () => (texts.length > 0 ? turn(false) : seconds(-60)()), PageDown: () => (texts.length > 0 ? pageDown() : seconds(60)()),
    Home: () => seek(0), End: () => seek(last), "<": () => pace(-1), ">": () => pace(1), "[": () => mark(false),
    "]": () => mark(true), ".": texts.length === 0 && (() => { playing = false; advance(frame + 1); }), t: live && (() => seek(last)),
    Backspace: () => turn(false), n: () => turn(true),
  };
  addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const action = /^[1-9]$/.test(event.key) ? () => answer(event.key - 1) : keys[event.key];
    if (!action || (event.key === " " && event.target.closest("button, summary"))) return;
    event.preventDefault();
    action();
  });
  const buttons = { play: toggle, on: proceed, now: keys.t, back: keys.Backspace, next: keys.n, slower: keys["<"], faster: keys[">"] };
  for (const [id, action] of Object.entries(buttons)) $(id)?.addEventListener("click", action);
  $("texts").addEventListener("click", (event) => answer(choices(text).indexOf(event.target.closest("button"))));
  $("bar").addEventListener("input", () => seek(Number($("bar").value)));
  addEventListener("resize", () => {
    if (picture(animation).top !== screen.picture.top) (screen = new Screen($("screen"), animation)).show(frame);
    fit($("screen"), screen.picture);
  });

  /// Picks up the frames added since the last call. A viewer at the end stays at the end.
  const refresh = () => {
    const wasAtEnd = frame === last;
    $("bar").max = last = animation.frames.length - 1;
    const layout = texts.length > 0 ? "lesson" : "bare";
    if (document.querySelector("main").className !== layout) {
      document.querySelector("main").className = layout;
      fit($("screen"), screen.picture);
    }
    animation.marks.filter(([, , isChapter]) => isChapter).forEach(([at, name], n) => {
      const button = $("marks").children[n] ?? $("marks").appendChild(document.createElement("button"));
      button.style.left = (100 * at) / last + "%";
      button.title = button.ariaLabel = name;
      button.onclick = () => seek(at);
    });
    if (live && wasAtEnd) seek(last);
    else render();
  };

  // ---- In print, all texts appear in sequence, with their frames.

  addEventListener("beforeprint", () => {
    [...texts].forEach((one, n) => {
      one.hidden = false;
      if (!["look", "reveal"].includes(one.dataset.kind)) return;
      const still = document.createElement("div");
      still.className = "still";
      one.prepend(still);
      new Screen(still, animation).show(animation.stops[n]);
    });
  });
  addEventListener("afterprint", () => {
    document.querySelectorAll(".still").forEach((still) => still.remove());
    render();
  });

  document.body.classList.add("plays");
  return { refresh, seek };
};
