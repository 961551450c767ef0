//! `#[lab_test]`, the test attribute of the `postgres` binary, which has its own runner (`tests/postgres/runner.rs`).

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// Registers a function with the runner. An async one runs in its own Tokio runtime, which has one
/// thread, or worker threads with `#[lab_test(multi_thread)]`.
#[proc_macro_attribute]
pub fn lab_test(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut tokens: Vec<TokenTree> = item.into_iter().collect();
    if take_attribute(&mut tokens, "should_panic") {
        return code(r#"compile_error!("the runner has no should_panic: use catch_unwind");"#);
    }

    let is_ignored = take_attribute(&mut tokens, "ignore");
    let keyword = |word: &str| {
        tokens
            .iter()
            .position(|token| matches!(token, TokenTree::Ident(_)) && token.to_string() == word)
    };
    let Some(TokenTree::Ident(name)) = keyword("fn").and_then(|at| tokens.get(at + 1)) else {
        return code(r#"compile_error!("a test must be a function");"#);
    };

    let run = match (keyword("async").is_some(), options.to_string().as_str()) {
        (false, "") => name.to_string(),
        (true, "") => format!("|| crate::runner::on_one_thread(Box::pin({name}()))"),
        (true, "multi_thread") => format!("|| crate::runner::on_two_workers(Box::pin({name}()))"),
        _ => return code(r#"compile_error!("the only option is multi_thread, for an async test");"#),
    };

    let arguments = format!(r#"concat!(module_path!(), "::{name}"), {is_ignored}, {run}"#);
    let mut output = code(&format!(
        "::inventory::submit! {{ crate::runner::TestFunction::new({arguments}) }}"
    ));
    output.extend(tokens);
    output
}

/// Removes `#[NAME ...]`, and returns whether it was there.
fn take_attribute(tokens: &mut Vec<TokenTree>, name: &str) -> bool {
    let is_it = |token: &TokenTree| match token {
        TokenTree::Group(group) => {
            group.delimiter() == Delimiter::Bracket && group.stream().to_string().starts_with(name)
        }
        _ => false,
    };
    tokens
        .iter()
        .position(is_it)
        .map(|at| drop(tokens.drain(at - 1..=at)))
        .is_some()
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("valid tokens")
}
