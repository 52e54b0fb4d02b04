//! Refuses `self.pay(…)` where an `Err` of that transaction would not be rolled back.
//!
//! It is a plain call, so its changes are only dropped if the calling transaction returns `Err` too. This check sees
//! only the syntax of one method, and cannot follow an `Err` through a closure or another function.

use crate::{options::Mark, tokens::refuse};
use proc_macro2::{Delimiter, Group, TokenTree};
use quote::ToTokens;
use syn::{Ident, ImplItemFn, Result};

/// Checks the body of a method. `transactions` are the names of those in its block.
pub(crate) fn check(function: &ImplItemFn, mark: Mark, transactions: &[&Ident]) -> Result<()> {
    let body = Group::new(Delimiter::None, function.block.to_token_stream());
    check_group(&body, mark, transactions)
}

fn check_group(group: &Group, mark: Mark, transactions: &[&Ident]) -> Result<()> {
    let tokens = Vec::from_iter(group.stream());
    for (place, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(inner) = token {
            check_group(inner, mark, transactions)?;
        }

        let Some((name, after)) = method_call(&tokens[place + 1..]) else { continue };
        if !is(token, "self") || !transactions.contains(&name) {
            continue;
        }
        if mark == Mark::Message {
            let advice = format!(
                "a `#[message]` would keep what `{name}` has changed before an `Err`: mark this method `#[transaction]`"
            );
            return refuse(name, advice);
        }
        if !passes_error_on(&tokens[..place], after, group.delimiter()) {
            let advice = format!(
                "a direct call of `{name}` has no rollback of its own: pass its `Err` on with `?`. To handle it, invoke \
                 `{name}` from another actor"
            );
            return refuse(name, advice);
        }
    }
    Ok(())
}

/// Splits `.name(…)` from the tokens that follow it.
fn method_call(tokens: &[TokenTree]) -> Option<(&Ident, &[TokenTree])> {
    let [dot, TokenTree::Ident(name), TokenTree::Group(arguments), after @ ..] = tokens else {
        return None;
    };
    (is(dot, ".") && arguments.delimiter() == Delimiter::Parenthesis).then_some((name, after))
}

/// Judges a call by the tokens around it, within the nearest brackets.
fn passes_error_on(before: &[TokenTree], after: &[TokenTree], brackets: Delimiter) -> bool {
    if let Some((name, rest)) = method_call(after) {
        return match name.to_string().as_str() {
            "unwrap" | "expect" => true,
            "map" | "map_err" | "and_then" | "inspect" | "inspect_err" => {
                passes_error_on(before, rest, brackets)
            }
            _ => false,
        };
    }

    // The signs end the `=>` of an arm, and the parameters of a closure.
    let is_returned =
        before.last().is_some_and(|token| ["return", ">", "|"].iter().any(|text| is(token, text)));
    is_returned || after.first().map_or(brackets == Delimiter::Brace, |next| is(next, "?"))
}

fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}
