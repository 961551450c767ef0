//! The built-in lessons, and the pages that are generated from them.

mod evidence;
mod first_stage;
mod handbook;
pub mod read_along;
mod recipes;
mod second_stage;
mod spoilers;
mod teaching;
pub mod turn_keys;
