// Copying and pasting as on any web page.

const OSC_CLIPBOARD = 52;

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Browsers allow that only with TLS or on localhost.
    window.prompt("The browser didn't let this page copy the text. Copy it from here:", text);
  }
}

function copyForPrograms(terminal) {
  terminal.parser.registerOscHandler(OSC_CLIPBOARD, (request) => {
    const encoded = request.slice(request.indexOf(";") + 1);
    // A question mark asks for the clipboard's content, which no program gets.
    if (encoded !== "?") {
      const bytes = Uint8Array.from(atob(encoded), (character) => character.charCodeAt(0));
      copy(new TextDecoder().decode(bytes));
    }
    return true;
  });
}

function leaveClipboardKeysToBrowser(terminal) {
  terminal.attachCustomKeyEventHandler((event) => {
    // Unlike `key`, `keyCode` names a Latin letter on any keyboard layout.
    const letter = event.ctrlKey && !event.altKey ? String.fromCharCode(event.keyCode) : "";
    if (letter === "C" && terminal.hasSelection()) {
      // The selection is copied already, and the next Ctrl-C interrupts.
      terminal.clearSelection();
      return false;
    }
    return letter !== "V";
  });
}

// While a program has the mouse, the terminal selects only with Shift, or Option on a Mac. This adds that key to each
// press, and gives the program the clicks that selected nothing.
function selectByDragging(terminal) {
  terminal.options.macOptionClickForcesSelection = true;
  terminal.options.altClickMovesCursor = false;
  const selectionKey = navigator.platform.startsWith("Mac") ? "altKey" : "shiftKey";

  function onPress(event) {
    if (!event.isTrusted || event.button !== 0 || terminal.modes.mouseTrackingMode === "none") return;

    const { clientX, clientY, detail } = event;
    const repeat = (type, more) =>
      terminal.element.dispatchEvent(new MouseEvent(type, { clientX, clientY, detail, bubbles: true, ...more }));
    const onRelease = () => {
      if (terminal.hasSelection()) {
        // Unlike the clipboard API, this needs no TLS.
        document.execCommand("copy");
        return;
      }
      repeat("mousedown", { buttons: 1 });
      repeat("mouseup");
    };

    event.preventDefault();
    event.stopPropagation();
    repeat("mousedown", { buttons: 1, [selectionKey]: true });
    window.addEventListener("mouseup", onRelease, { once: true });
  }

  // Reporting a movement to the program would clear the selection.
  function onMove(event) {
    if (event.buttons === 0 && terminal.hasSelection()) event.stopPropagation();
  }

  terminal.element.parentElement.addEventListener("mousedown", onPress, { capture: true });
  terminal.element.parentElement.addEventListener("mousemove", onMove, { capture: true });
}
