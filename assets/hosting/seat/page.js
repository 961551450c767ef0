// Extends ttyd's page once it has its terminal.

function extend(terminal) {
  addBar();
  copyForPrograms(terminal);
  leaveClipboardKeysToBrowser(terminal);
  selectByDragging(terminal);

  // By the first output, ttyd has chosen its renderer, which decides the width of a character.
  const firstOutput = terminal.onWriteParsed(() => {
    firstOutput.dispose();
    terminal.fit();
  });
}

const waiting = setInterval(() => {
  if (window.term) {
    clearInterval(waiting);
    extend(window.term);
  }
}, 20);
