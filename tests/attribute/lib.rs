//! `#[lab_test]`, the test attribute of the `postgres` binary, which has its own runner (`tests/postgres/runner.rs`).

use proc_macro::{Delimiter, Group, Ident, TokenStream, TokenTree};

/// Registers a function with the runner. An async one runs in its own Tokio runtime, with the options of
/// `#[tokio::test]`.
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

    let mut output = registration(name, is_ignored);
    if keyword("async").is_some() {
        let flavor = if options.to_string().contains("flavor") {
            ""
        } else {
            r#"flavor = "current_thread","#
        };
        output.extend(code(&format!("#[tokio::main({flavor} {options})]")));
    }

    output.extend(tokens);
    output
}

fn registration(name: &Ident, is_ignored: bool) -> TokenStream {
    let mut arguments = code(&format!(r#"concat!(module_path!(), "::{name}"), {is_ignored},"#));
    arguments.extend([TokenTree::Ident(name.clone())]);
    let mut test = code("crate::runner::TestFunction::new");
    test.extend([TokenTree::Group(Group::new(Delimiter::Parenthesis, arguments))]);
    let mut submit = code("::inventory::submit!");
    submit.extend([TokenTree::Group(Group::new(Delimiter::Brace, test))]);
    submit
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
