//! The seat's page: the clipboard, the bar, and leaving.

use std::fs;

use serde_json::json;

use super::class::open_lesson;
use super::env_and_image;
use crate::support::hosting::class::Class;
use crate::support::hosting::tab::{CTRL_V, Tab};
use crate::support::hosting::{repository_file, wait_until};
use crate::support::phrases;

const TITLE: &str = "Datenbanken </script><b>& Übung";
const LESSON: &str = r#"
title = "Copying"
summary = "Its text has a command."
cluster.standbys = 0
step = [{ sql = "SELECT 1", on = "p" }, { say = "Type this:\n\n```\np$ psql -Atc 'SELECT 111 * 111'\n```" }]
"#;

fn until_clipboard_has(tab: &Tab, text: &str) {
    let read = "navigator.clipboard.readText().then((text) => window.copied = text)";
    tab.browser().until(&format!("{read}, window.copied === {text:?}"));
}

#[lab_test(extended, browses)]
fn a_seat_behaves_like_a_web_page() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada"]);
    let course = format!("title = '{TITLE}'\npart = [{{ title = 'P', lessons = ['copying.toml'] }}]");
    fs::write(class.file("course/course.toml"), course).unwrap();
    fs::write(class.file("course/copying.toml"), LESSON).unwrap();
    class.up();

    let tab = class.log_in("ada");
    tab.until_text(phrases::OPEN_SANDBOX);
    assert_eq!(tab.browser().eval("bar.firstChild.textContent"), TITLE);
    let permissions = json!({"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]});
    tab.browser().call("Browser.grantPermissions", permissions);

    // Once replab has answered a key, it has also redrawn for the window's size, which moves the text.
    tab.keys("j");
    tab.keys("j");
    tab.until_text("▸ Watch");
    tab.drag_over("sandbox", 0);
    tab.until_text(&format!("▸ {}", phrases::OPEN_SANDBOX));
    tab.drag_over("sandbox", 7);
    tab.browser().screenshot("page-selection");
    assert_eq!(tab.browser().eval("term.getSelection()"), "sandbox");
    until_clipboard_has(&tab, "sandbox");

    open_lesson(&tab, "1");
    tab.until_text("111 * 111");
    tab.keys("y");
    until_clipboard_has(&tab, "psql -Atc 'SELECT 111 * 111'");
    tab.keys("$");
    tab.until_text("F12");
    tab.keys(CTRL_V);
    tab.keys("\r");
    tab.until_text("12321");
    tab.browser().screenshot("page-paste");

    let downloads = json!({"behavior": "allow", "downloadPath": env.path()});
    tab.browser().call("Browser.setDownloadBehavior", downloads);
    tab.browser().click("#checks");
    let checks = fs::read(repository_file("assets/checks.sql")).ok();
    wait_until("checks.sql is saved", || {
        fs::read(env.path().join("checks.sql")).ok() == checks
    });

    assert_eq!(tab.browser().leave_prompts, 0);
    tab.reload();
    assert_eq!(tab.browser().leave_prompts, 1);

    for (handout, element) in [("cheat-sheet", "pre"), ("checklist", "table")] {
        tab.until_text("12321");
        tab.follow(&format!("#{handout}"));
        tab.browser()
            .until(&format!("document.querySelector('{element}') !== null"));
        tab.browser().screenshot(&format!("page-{handout}"));
        tab.open(&class.url());
    }

    let other_tab = class.log_in("ada");
    other_tab.until_text("12321");
    other_tab.browser().click("#logout");
    other_tab.until_text("Sign in");
    tab.browser().until_text("Reconnect");
    wait_until("the seat has stopped", || !class.has_seat("ada"));
}
