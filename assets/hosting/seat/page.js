// What ttyd's page lacks: it ignores a program's request to copy a text, and it doesn't use the whole window at first.

const OSC_CLIPBOARD = 52;

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Browsers allow that only with TLS or on localhost.
    window.prompt("The browser didn't let this page copy the text. Copy it from here:", text);
  }
}

function extend(terminal) {
  terminal.parser.registerOscHandler(OSC_CLIPBOARD, (request) => {
    const encoded = request.slice(request.indexOf(";") + 1);
    // A question mark asks for the clipboard's content, which no program gets.
    if (encoded !== "?") {
      const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
      copy(new TextDecoder().decode(bytes));
    }
    return true;
  });

  // tmux keeps no lines to scroll to.
  document.querySelector(".xterm-viewport").style.overflowY = "hidden";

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
