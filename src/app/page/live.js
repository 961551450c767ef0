// Starts the player with the events of the running lab (src/app/class/share/broadcast.rs), and sends this viewer's votes back.
(() => {
  const SILENCE_MS = 7000;
  const base = "/" + location.pathname.split("/")[1];
  const animation = { frames: [], stops: [], marks: [], metrics: [] };
  // A random ID: it allows changing a vote without identifying the voter.
  let viewerId = crypto.getRandomValues(new Uint32Array(1))[0];
  let storage = {};
  const votesKey = () => `votes${base}/${animation.number}`;
  try {
    viewerId = Number((sessionStorage.who ??= viewerId));
    storage = sessionStorage;
  } catch {
    // Without storage, a reloaded page counts as a new viewer.
  }
  let [playback, events, watchdog, redrawTimer] = [];
  let [next, problem, isNow, shown] = [0, "", true, ""];

  const renderState = () => {
    const label = problem || (isNow ? "● Live" : "Viewing the past. The lab is still running.");
    if ($("state").textContent !== label) $("state").textContent = label;
    $("now").hidden = isNow;
  };
  // Messages are sent in order, and each is retried until it arrives.
  let sent = Promise.resolve();
  const send = (message) => {
    const post = () => fetch(base + "/say", { method: "POST", body: JSON.stringify({ sender: viewerId, feedback: message }) })
      .catch(() => new Promise((resolve) => setTimeout(resolve, 1000)).then(post));
    sent = sent.then(post);
  };
  let step = 0;
  const live = {
    // This viewer's votes in the present lab, kept for a reload.
    answers: [],
    answered: (step, choice) => {
      send({ vote: { step, choice } });
      live.answers.push([step, choice]);
      storage[votesKey()] = JSON.stringify(live.answers);
    },
    // Frames arrive before the player takes them, so only it knows whether it is at its end.
    moved: (frame, text, isAtEnd) => {
      isNow = isAtEnd;
      step = Number(text?.dataset.step ?? 0);
      const [metrics = [], losses = []] = animation.metrics[frame] ?? [];
      const item = (textContent, n) =>
        Object.assign(document.createElement("li"), { textContent, className: losses.includes(n) ? "loss" : "" });
      const list = text?.querySelector(".figures");
      if (list && list.textContent !== metrics.join("")) list.replaceChildren(...metrics.map(item));
      renderState();
    },
  };
  $("stuck").addEventListener("click", () => {
    const isStuck = $("stuck").getAttribute("aria-pressed") !== "true";
    $("stuck").setAttribute("aria-pressed", isStuck);
    send({ stuck: isStuck ? step : null });
  });

  const handleEvent = (event) => {
    problem = event.frame ? "" : "The presenter has no lab open.";
    if (!event.frame) return;
    if (event.lab && playback && event.lab.number !== animation.number) return location.reload();
    if (event.lab && !playback) {
      Object.assign(animation, event.lab);
      document.querySelector("h1").textContent = animation.title;
      document.querySelector("h1").dir = "auto";
      live.answers = JSON.parse(storage[votesKey()] ?? "[]");
      playback = player(animation, live);
      send({ stuck: null });
    }
    if (event.styles) paint(event.styles);
    if (event.text && event.text !== shown) {
      // The lab has escaped all user-written text.
      $("texts").insertAdjacentHTML("beforeend", (shown = event.text));
      $("texts").lastElementChild.hidden = true;
      animation.stops.push(animation.frames.length);
    }
    for (const mark of event.marks ?? []) animation.marks.push([animation.frames.length, ...mark]);
    animation.frames.push(event.frame);
    animation.metrics.push([event.metrics, event.losses]);
    animation.asks = event.asks;
    const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)").matches;
    redrawTimer ??= setTimeout(() => { redrawTimer = undefined; playback.refresh(); }, reducedMotion ? 1000 : 30);
  };
  const onDisconnect = () => {
    events.close();
    problem = "No connection to the presenter. Trying again.";
    renderState();
    clearTimeout(watchdog);
    watchdog = setTimeout(connect, 1000);
  };
  const connect = () => {
    events = new EventSource(`${base}/events/${next}`);
    watchdog = setTimeout(onDisconnect, SILENCE_MS);
    events.onerror = onDisconnect;
    events.onmessage = (message) => {
      clearTimeout(watchdog);
      watchdog = setTimeout(onDisconnect, SILENCE_MS);
      if (message.lastEventId) next = Number(message.lastEventId) + 1;
      handleEvent(JSON.parse(message.data));
      renderState();
    };
  };
  connect();
})();
