//! Headless Chromium driven by the DevTools protocol over a pipe: real keys, real clicks, and every page error.

#![allow(dead_code, reason = "not each test program needs it")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use replab_runtime::install::find_in_path;
use serde_json::{Value, json};

const DEADLINE: Duration = Duration::from_mins(1);
/// Chromium reads commands from descriptor 3 and answers on 4. It ends when the pipe does.
const START: &str = "exec chromium --headless --no-sandbox --disable-gpu --disable-background-networking --no-proxy-server \
                     --remote-debugging-pipe --user-data-dir=\"$HOME/data\" 3<&0 4>&1 >/dev/null 2>&1";

/// Whether Chromium is installed. If not, the test is skipped.
pub fn has_chromium() -> bool {
    super::skip::require(
        find_in_path("chromium").is_some(),
        "needs Chromium (apt-get install chromium)",
    )
}

/// A browser with one tab.
pub struct Browser {
    child: Child,
    answers: BufReader<ChildStdout>,
    calls: u64,
    /// How often a page has asked before it was left. The answer is always yes.
    pub leave_prompts: usize,
    session: Value,
    ignored_path: Option<&'static str>,
    _home: tempfile::TempDir,
}

impl Browser {
    /// With a window of this many pixels.
    pub fn start(size: (u32, u32)) -> Self {
        Self::start_through(&[], size)
    }

    /// The same through a command that runs its arguments, such as `nsenter`.
    pub fn start_through(wrapper: &[&str], (width, height): (u32, u32)) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut command = Command::new("env");
        command
            .args(wrapper)
            .args(["sh", "-c", START])
            .env("HOME", home.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap());
        let mut browser = Self {
            child,
            answers,
            calls: 0,
            leave_prompts: 0,
            session: Value::Null,
            ignored_path: None,
            _home: home,
        };
        let tab = browser.call("Target.createTarget", json!({"url": "about:blank"}))["targetId"].take();
        browser.session =
            browser.call("Target.attachToTarget", json!({"targetId": tab, "flatten": true}))["sessionId"].take();
        browser.call("Runtime.enable", json!({}));
        browser.call("Page.enable", json!({}));
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        browser.call("Emulation.setDeviceMetricsOverride", size);
        browser
    }

    /// From now on, an error doesn't fail the test if the address of its script or page contains this path.
    pub fn ignore_errors_under(&mut self, path: &'static str) {
        self.ignored_path = Some(path);
    }

    /// Returns the ID of the call.
    fn send(&mut self, method: &str, params: Value) -> u64 {
        self.calls += 1;
        let mut order = json!({"id": self.calls, "method": method, "params": params});
        if !self.session.is_null() {
            order["sessionId"] = self.session.clone();
        }

        drop(
            self.child
                .stdin
                .as_ref()
                .unwrap()
                .write_all(format!("{order}\0").as_bytes()),
        );
        self.calls
    }

    /// The result of a method; null if it failed, as it does while a page loads. An error in a page's script fails the
    /// test.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        let id = self.send(method, params);
        loop {
            let mut bytes = Vec::new();
            self.answers.read_until(0, &mut bytes).unwrap();
            assert_eq!(
                bytes.pop(),
                Some(0),
                "the browser has ended, or is missing: apt-get install chromium"
            );
            let mut answer: Value = serde_json::from_slice(&bytes).unwrap();
            if answer["method"] == "Runtime.exceptionThrown" {
                let details = answer["params"]["exceptionDetails"].to_string();
                assert!(
                    self.ignored_path.is_some_and(|path| details.contains(path)),
                    "{details}"
                );
            }
            if answer["method"] == "Page.javascriptDialogOpening" {
                assert_eq!(answer["params"]["type"], "beforeunload", "{answer}");
                self.leave_prompts += 1;
                self.send("Page.handleJavaScriptDialog", json!({"accept": true}));
            }
            if answer["id"] == id {
                return answer["result"].take();
            }
        }
    }

    pub fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({"url": url}));
        self.until(&format!(
            "location.href === {url:?} && document.readyState === 'complete'"
        ));
    }

    pub fn eval(&mut self, script: &str) -> Value {
        self.call("Runtime.evaluate", json!({"expression": script, "returnByValue": true}))["result"]["value"].take()
    }

    /// The text that a user sees.
    pub fn text(&mut self) -> String {
        self.eval("document.body.innerText")
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    pub fn until(&mut self, condition: &str) {
        let began = Instant::now();
        while self.eval(condition) != true {
            assert!(began.elapsed() < DEADLINE, "never true: {condition}\n{}", self.text());
            std::thread::sleep(Duration::from_millis(30));
        }
    }

    pub fn until_text(&mut self, text: &str) {
        self.until(&format!("document.body.innerText.includes({text:?})"));
    }

    pub fn press(&mut self, key: &str) {
        for kind in ["keyDown", "keyUp"] {
            self.call("Input.dispatchKeyEvent", json!({"type": kind, "key": key}));
        }
    }

    pub fn click(&mut self, selector: &str) {
        self.drag(selector, 0.5, 0.5);
    }

    /// Presses the mouse at one share of an element's width, and lets it go at another.
    pub fn drag(&mut self, selector: &str, from: f64, to: f64) {
        let element = format!("document.querySelector({selector:?})");
        let rect = self.eval(&format!(
            "{element}.scrollIntoViewIfNeeded(), {element}.getBoundingClientRect().toJSON()"
        ));
        let [x, y, width, height] = ["x", "y", "width", "height"].map(|name| rect[name].as_f64().expect(selector));
        assert!(width > 0.0, "{selector} is not visible");
        let on_top = format!("document.elementFromPoint({}, {})", x + width * from, y + height / 2.0);
        let is_on_top = self.eval(&format!("{element}.contains({on_top})"));
        assert_eq!(is_on_top, true, "another element covers {selector}");

        for (kind, at) in [("mousePressed", from), ("mouseMoved", to), ("mouseReleased", to)] {
            let mouse =
                json!({"type": kind, "x": x + width * at, "y": y + height / 2.0, "button": "left", "clickCount": 1});
            self.call("Input.dispatchMouseEvent", mouse);
        }
    }

    /// Saves a screenshot in `target/tmp/pictures`.
    pub fn screenshot(&mut self, name: &str) {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pictures");
        let packed = self.call("Page.captureScreenshot", json!({}))["data"].take();
        let bytes = base64::engine::general_purpose::STANDARD
            .decode(packed.as_str().unwrap())
            .unwrap();
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join(format!("{name}.png")), bytes).unwrap();
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // That closes the pipe first.
        drop(self.child.wait());
    }
}
