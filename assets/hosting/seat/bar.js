// The bar above the terminal. page.py defines SEAT.

function element(tag, properties) {
  return Object.assign(document.createElement(tag), properties);
}

function addressOf(content, type) {
  return URL.createObjectURL(new Blob([content], { type }));
}

function addBar() {
  const newTab = (id, textContent, href) => element("a", { id, textContent, href, target: "_blank" });
  const bar = element("nav", { id: "bar" });
  bar.append(element("strong", { textContent: SEAT.course }));
  if (SEAT.isTeacher) {
    bar.append(newTab("notes", "Presenter's notes", "?arg=notes"), newTab("seats", "Seats", `${SEAT.hub}admin`));
  }

  const checks = addressOf(SEAT.checks, "application/sql");
  bar.append(
    newTab("cheat-sheet", "Cheat sheet", addressOf(SEAT.cheatSheet, "text/html")),
    newTab("checklist", "Checklist", addressOf(SEAT.checklist, "text/html")),
    element("a", { id: "checks", textContent: "checks.sql", href: checks, download: "checks.sql" }),
    element("a", { id: "logout", textContent: `Log out ${SEAT.login}`, href: `${SEAT.hub}logout`, onclick: allowLeaving }),
  );

  // After a click, keys still go to the terminal.
  bar.addEventListener("mousedown", (event) => event.preventDefault());
  document.body.prepend(bar);
}
