// Starts the player with the events of the running lab (src/app/share/broadcast.rs), and sends this viewer's votes back.
(() => {
  const SILENCE_MS = 7000;
  const base = "/" + location.pathname.split("/")[1];
  const film = { frames: [], stops: [], marks: [], figures: [] };
  // A random ID: it allows changing a vote without identifying the voter.
  let who = crypto.getRandomValues(new Uint32Array(1))[0];
  try {
    who = Number((sessionStorage.who ??= who));
  } catch {
    // Without storage, a reloaded page counts as a new viewer.
  }
  let [plays, events, watchdog, drawing] = [];
  let [next, trouble, isNow, shown] = [0, "", true, ""];

  const state = () => {
    const words = trouble || (isNow ? "● Live" : "Viewing the past. The lab is still running.");
    if ($("state").textContent !== words) $("state").textContent = words;
    $("now").hidden = isNow;
  };
  // Messages are sent in order, and each is retried until it arrives.
  let sent = Promise.resolve();
  const send = (says) => {
    const post = () => fetch(base + "/say", { method: "POST", body: JSON.stringify({ who, says }) })
      .catch(() => new Promise((go) => setTimeout(go, 1000)).then(post));
    sent = sent.then(post);
  };
  let step = 0;
  const live = {
    answered: (step, choice) => send({ vote: { step, choice } }),
    moved: (frame, text) => {
      [isNow, step] = [frame === film.frames.length - 1, Number(text?.dataset.step ?? 0)];
      const figures = film.figures[frame] ?? [];
      const item = (textContent) => Object.assign(document.createElement("li"), { textContent });
      const list = text?.querySelector(".figures");
      if (list && list.textContent !== figures.join("")) list.replaceChildren(...figures.map(item));
      state();
    },
  };
  $("stuck").addEventListener("click", () => {
    const isStuck = $("stuck").getAttribute("aria-pressed") !== "true";
    $("stuck").setAttribute("aria-pressed", isStuck);
    send({ stuck: isStuck ? step : null });
  });

  const take = (event) => {
    trouble = event.frame ? "" : "The presenter has no lab open.";
    if (!event.frame) return;
    if (event.lab && plays && event.lab.number !== film.number) return location.reload();
    if (event.lab && !plays) {
      Object.assign(film, event.lab);
      document.querySelector("h1").textContent = film.title;
      plays = player(film, live);
      send({ stuck: null });
    }
    if (event.looks) paint(event.looks);
    if (event.text && event.text !== shown) {
      // The lab has escaped all user-written text.
      $("end").insertAdjacentHTML("beforebegin", (shown = event.text));
      $("end").previousElementSibling.hidden = true;
      film.stops.push(film.frames.length);
    }
    for (const mark of event.marks ?? []) film.marks.push([film.frames.length, ...mark]);
    film.frames.push(event.frame);
    film.figures.push(event.figures);
    film.asks = event.asks;
    const calm = matchMedia("(prefers-reduced-motion: reduce)").matches;
    drawing ??= setTimeout(() => { drawing = undefined; plays.grown(); }, calm ? 1000 : 30);
  };
  const lost = () => {
    events.close();
    trouble = "No connection to the presenter. Trying again.";
    state();
    clearTimeout(watchdog);
    watchdog = setTimeout(connect, 1000);
  };
  const connect = () => {
    events = new EventSource(`${base}/events/${next}`);
    watchdog = setTimeout(lost, SILENCE_MS);
    events.onerror = lost;
    events.onmessage = (message) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(lost, SILENCE_MS);
      if (message.lastEventId) next = Number(message.lastEventId) + 1;
      take(JSON.parse(message.data));
      state();
    };
  };
  connect();
})();
