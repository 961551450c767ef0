// Guards a connected tab against Ctrl-W, and reconnects it by a reload, which also starts a seat that has stopped.

const RETRY_MS = 2000;
let connection = "open";

function askBeforeLeaving(event) {
  event.preventDefault();
}

function allowLeaving() {
  window.removeEventListener("beforeunload", askBeforeLeaving);
}

// ttyd doesn't expose its connection.
window.WebSocket = class extends WebSocket {
  constructor(...options) {
    super(...options);
    this.addEventListener("open", () => window.addEventListener("beforeunload", askBeforeLeaving));
    this.addEventListener("close", () => {
      connection = "closed";
      allowLeaving();
    });
  }
};

// A reload would end on an error page while the hub is down, or until it has noticed a crashed seat.
async function reloadOnceReachable() {
  const options = { redirect: "manual", cache: "no-store", signal: AbortSignal.timeout(2 * RETRY_MS) };
  const response = await fetch("token", options).catch(() => null);
  // While the hub is starting, its proxy has no routes yet, and answers with 404.
  if (response && response.status < 500 && response.status !== 404) {
    location.reload();
  } else {
    setTimeout(reloadOnceReachable, RETRY_MS);
  }
}

function reconnectOnEnter(event) {
  if (event.key !== "Enter" || connection === "open") return;

  event.stopPropagation();
  if (connection === "closed") {
    connection = "reconnecting";
    document.querySelector("#bar strong").textContent = "Reconnecting…";
    reloadOnceReachable();
  }
}

window.addEventListener("keydown", reconnectOnEnter, { capture: true });
