//! The panels, and the lines that several of them share. Each has a file of its own.
//!
//! # Adding a panel
//!
//! 1. Write a module with a `render` function in `src/ui/panels/`. `src/ui/panels/slots.rs` is a good example. Give
//!    each line an `Importance`, let `src/ui/widgets/rows.rs` cut them, and return its `Shortfall`, which
//!    `tests/model/course/evidence.rs` checks for every lesson.
//! 2. In `src/ui/view.rs`, add a `Panel` variant, its `title`, and an entry in `Panel::ALL` before `Lesson`, which must
//!    stay last. Extend `tab_label` for a shorter tab name, and `is_available` if the panel is conditional.
//! 3. Declare the module in this file, and add an arm to `draw_panel` in `src/ui/lib.rs`. To give the panel a
//!    key, add a row to `TABLE` in `src/ui/input/bindings.rs`.
//! 4. The panel automatically gets a tab at every screen size. It may have only 44 columns next to the cluster, and has
//!    46 on a phone. If it needs 80 columns and 10 lines, list it in `is_diagram`. To give it its own pane on a tall
//!    screen, edit `src/ui/screen/layout/sandbox.rs`.
//! 5. To let lessons highlight it, add a `ScreenPart` in `src/lesson/script/highlight.rs`, and map it to the
//!    panel in `src/ui/view.rs`.
//! 6. Add a snapshot test in `tests/model/ui/screens.rs`, with a model from `tests/support/models/`. It must be readable
//!    at 80x24.

pub(crate) mod commits;
pub(crate) mod comparison;
pub mod console;
pub(crate) mod detection;
pub(crate) mod graphs;
pub(crate) mod journal;
pub(crate) mod latency;
pub mod lesson;
pub(crate) mod patroni;
pub(crate) mod reads;
pub(crate) mod replication;
pub mod rule;
pub(crate) mod shop;
pub(crate) mod slots;
pub(crate) mod subscriptions;
pub mod terminal;
pub(crate) mod timeline;
pub mod topology;
pub(crate) mod trace;
pub(crate) mod transcript;
pub(crate) mod watch;
pub(crate) mod writes;
