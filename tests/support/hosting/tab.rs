//! A student's browser tab: the hub's login page, and then the seat's terminal.

use std::cell::{RefCell, RefMut};
use std::time::{Duration, Instant};

use serde_json::json;

use super::super::browser::Browser;
use super::super::phrases;
use super::wait_until;

const WINDOW: (u32, u32) = (1280, 720);
/// Several seats may start at once on a busy machine.
const DEADLINE: Duration = Duration::from_mins(3);
/// ttyd draws on a canvas, so the text comes from its terminal emulator.
const SCREEN_TEXT: &str = "Array.from({length: term.rows}, (_, row) => \
    term.buffer.active.getLine(term.buffer.active.baseY + row).translateToString(true).trimEnd()).join('\\n')";
/// The hub's page for a starting seat never moves on if the browser has aborted loading its scripts (see [`Tab::new`]).
const RELOAD_IF_SEAT_IS_PENDING: &str =
    "if (location.pathname.includes('/spawn-pending/') && performance.now() > 30000) location.reload()";
pub const CTRL_V: &str = "\x16";
/// What a terminal would send for a key, the key's name and code in a browser, and its modifiers (2 is Ctrl).
const SPECIAL_KEYS: [(&str, &str, u32, u32); 7] = [
    ("\x7f", "Backspace", 8, 0),
    (CTRL_V, "v", 86, 2),
    ("\r", "Enter", 13, 0),
    ("\t", "Tab", 9, 0),
    ("\x1d", "]", 221, 2),
    ("\x1bOQ", "F2", 113, 0),
    ("\x1bOR", "F3", 114, 0),
];
/// replab takes keys that follow each other sooner for pasted text.
const KEY_PAUSE: Duration = Duration::from_millis(300);

pub struct Tab(RefCell<Browser>);

impl Tab {
    /// `wrapper` is a command that starts the browser, such as `nsenter`; it may be empty.
    pub fn new(wrapper: &[&str]) -> Self {
        let mut browser = Browser::start_through(wrapper, WINDOW);
        browser.call("Security.setIgnoreCertificateErrors", json!({"ignore": true}));
        // The browser aborts loading the scripts of the hub's own pages when a starting seat changes the machine's networks.
        // A seat's page has all its scripts inline.
        browser.ignore_errors_under("/hub/");
        Self(RefCell::new(browser))
    }

    pub fn browser(&self) -> RefMut<'_, Browser> {
        self.0.borrow_mut()
    }

    /// Opens an address that may lead to another one.
    pub fn open(&self, url: &str) {
        let mut browser = self.browser();
        browser.eval("window.isEarlierPage = true");
        // The browser gives up on a page when one of the class's containers changes the machine's networks.
        wait_until("the networks stay the same while a page loads", || {
            let navigation = browser.call("Page.navigate", json!({"url": url}));
            println!("{url}: {navigation}");
            navigation["errorText"] != "net::ERR_NETWORK_CHANGED"
        });
        browser.until("!window.isEarlierPage && document.readyState === 'complete'");
    }

    pub fn reload(&self) {
        let url = self.browser().eval("location.href");
        self.open(url.as_str().unwrap());
    }

    /// Opens a link's address in this tab.
    pub fn follow(&self, selector: &str) {
        let url = self
            .browser()
            .eval(&format!("document.querySelector({selector:?}).href"));
        self.open(url.as_str().expect(selector));
    }

    /// Waits for the connection to end, presses Enter, and waits for the next page.
    pub fn reconnect(&self) {
        self.browser().until_text("Reconnect");
        self.browser().eval("window.isEarlierPage = true");
        self.keys("\r");
        wait_until("the page is reloaded", || {
            self.browser().eval("!window.isEarlierPage") == true
        });
    }

    /// Drags the mouse over so many characters from the start of this text. With 0, that is a click.
    pub fn drag_over(&self, text: &str, characters: usize) {
        let (row, column) = self.until(text, |screen| {
            let mut lines = screen.lines().enumerate();
            lines.find_map(|(row, line)| Some((row, line.split_once(text)?.0.chars().count())))
        });

        let mut browser = self.browser();
        for (kind, column) in [
            ("mousePressed", column),
            ("mouseMoved", column + characters),
            ("mouseReleased", column + characters),
        ] {
            let event = browser.eval(&format!(
                "var box = document.querySelector('.xterm-screen').getBoundingClientRect();
                 ({{type: '{kind}', button: 'left', clickCount: 1,
                    x: box.x + {column}.2 * box.width / term.cols, y: box.y + {row}.5 * box.height / term.rows}})"
            ));
            browser.call("Input.dispatchMouseEvent", event);
        }
    }

    pub fn log_in(&self, hub: &str, name: &str, password: &str) {
        self.open(hub);
        self.submit_login(name, password);
    }

    pub fn submit_login(&self, name: &str, password: &str) {
        let mut browser = self.browser();
        for (field, text) in [("#username_input", name), ("#password_input", password)] {
            browser.eval(&format!("document.querySelector({field:?}).select()"));
            browser.call("Input.insertText", json!({"text": text}));
        }
        browser.click("#login_submit");
    }

    /// The terminal's text, or the page's if it has no terminal.
    pub fn text(&self) -> String {
        let text = self
            .browser()
            .eval(&format!("window.term ? {SCREEN_TEXT} : document.body.innerText"));
        text.as_str().unwrap_or_default().to_owned()
    }

    #[track_caller]
    pub fn until<T>(&self, what: &str, probe: impl Fn(&str) -> Option<T>) -> T {
        let end = Instant::now() + DEADLINE;
        loop {
            let text = self.text();
            if let Some(found) = probe(&text) {
                return found;
            }
            assert!(Instant::now() < end, "timed out waiting for {what}:\n{text}");
            self.browser().eval(RELOAD_IF_SEAT_IS_PENDING);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    #[track_caller]
    pub fn until_text(&self, text: &str) {
        self.until(text, |screen| screen.contains(text).then_some(()));
    }

    /// Gives the terminal this many columns and rows, as a smaller window would.
    pub fn resize(&self, (columns, rows): (u16, u16)) {
        self.browser().eval(&format!("term.resize({columns}, {rows})"));
    }

    /// Presses a key, or types a text at once. Special keys are written as a terminal sends them.
    pub fn keys(&self, text: &str) {
        std::thread::sleep(KEY_PAUSE);
        if let Some(&(_, key, code, modifiers)) = SPECIAL_KEYS.iter().find(|(sent, ..)| *sent == text) {
            return self.press(key, code, modifiers);
        }

        for part in text.split_inclusive('\r') {
            let line = part.trim_end_matches('\r');
            self.browser().call("Input.insertText", json!({"text": line}));
            if line != part {
                self.keys("\r");
            }
        }
    }

    fn press(&self, key: &str, code: u32, modifiers: u32) {
        for kind in ["rawKeyDown", "keyUp"] {
            let event = json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "modifiers": modifiers});
            self.browser().call("Input.dispatchKeyEvent", event);
        }
    }

    /// Leaves the start screen for the seat's shell, and types a command there.
    pub fn run_in_shell(&self, command: &str) {
        self.until_text(phrases::OPEN_SANDBOX);
        self.keys("q");
        self.until_text("student@");
        self.keys(&format!("{command}\r"));
    }
}
