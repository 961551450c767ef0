//! `#[lab_test]`, the test attribute of the `postgres` binary, which has its own runner (`tests/postgres/runner.rs`).

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// Registers a function with the runner, as in `#[lab_test(extended, servers = 6)]`.
///
/// Each option calls the method of that name on the test's `Declaration` (`tests/postgres/runner/declaration.rs`).
/// The exception is `multi_thread`, which gives worker threads to an async test's Tokio runtime.
#[proc_macro_attribute]
pub fn lab_test(options: TokenStream, item: TokenStream) -> TokenStream {
    let tokens: Vec<TokenTree> = item.into_iter().collect();
    if has_attribute(&tokens, "should_panic") {
        return code(r#"compile_error!("the runner has no should_panic: use catch_unwind");"#);
    }
    if has_attribute(&tokens, "ignore") {
        return code(r#"compile_error!("declare a tier instead of ignore, as in #[lab_test(extended)]");"#);
    }

    let keyword = |word: &str| {
        tokens
            .iter()
            .position(|token| matches!(token, TokenTree::Ident(_)) && token.to_string() == word)
    };
    let Some(TokenTree::Ident(name)) = keyword("fn").and_then(|at| tokens.get(at + 1)) else {
        return code(r#"compile_error!("a test must be a function");"#);
    };

    let mut is_multi_thread = false;
    let mut declaration = "crate::runner::Declaration::QUICK".to_owned();
    for option in split_at_commas(options) {
        if option == "multi_thread" {
            is_multi_thread = true;
        } else {
            let (method, argument) = option.split_once('=').unwrap_or((&option, ""));
            declaration.push_str(&format!(".{method}({argument})"));
        }
    }

    let run = match (keyword("async").is_some(), is_multi_thread) {
        (false, false) => name.to_string(),
        (false, true) => return code(r#"compile_error!("multi_thread is only for an async test");"#),
        (true, false) => format!("|| crate::runner::on_one_thread(Box::pin({name}()))"),
        (true, true) => format!("|| crate::runner::on_two_workers(Box::pin({name}()))"),
    };

    let arguments = format!(r#"concat!(module_path!(), "::{name}"), {declaration}, {run}"#);
    let mut output = code(&format!(
        "::inventory::submit! {{ crate::runner::TestFunction::new({arguments}) }}"
    ));
    output.extend(tokens);
    output
}

fn split_at_commas(options: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = options.into_iter().collect();
    tokens
        .split(|token| matches!(token, TokenTree::Punct(punct) if *punct == ','))
        .filter(|option| !option.is_empty())
        .map(|option| option.iter().cloned().collect::<TokenStream>().to_string())
        .collect()
}

/// Whether the function has `#[NAME ...]`.
fn has_attribute(tokens: &[TokenTree], name: &str) -> bool {
    tokens.iter().any(|token| match token {
        TokenTree::Group(group) => {
            group.delimiter() == Delimiter::Bracket && group.stream().to_string().starts_with(name)
        }
        _ => false,
    })
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("valid tokens")
}
