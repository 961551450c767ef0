//! The project's own conventions and scripts.

mod architecture;
mod install_script;
