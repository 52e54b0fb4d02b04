//! Helpers for syntax.

use proc_macro2::{Group, Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Attribute, Error, Ident, Result, Type};

pub(crate) fn refuse<T>(place: impl ToTokens, advice: impl std::fmt::Display) -> Result<T> {
    Err(Error::new_spanned(place, advice))
}

/// Returns a variable that no name of the user can hide.
pub(crate) fn local(name: &str) -> Ident {
    Ident::new(name, Span::mixed_site())
}

pub(crate) fn is_one_of(attribute: &Attribute, names: &[&str]) -> bool {
    names.iter().any(|name| attribute.path().is_ident(name))
}

/// Returns the attributes with this name, such as `cfg`.
pub(crate) fn named(attributes: &[Attribute], name: &str) -> TokenStream {
    let found = attributes.iter().filter(|attribute| attribute.path().is_ident(name));
    found.map(ToTokens::to_token_stream).collect()
}

/// Removes the invisible group around a type that a `macro_rules` has passed on.
pub(crate) fn ungrouped(ty: &Type) -> &Type {
    match ty {
        Type::Group(group) => ungrouped(&group.elem),
        other => other,
    }
}

/// Returns the last name in the path of a type.
pub(crate) fn name_of(ty: &Type) -> Option<&Ident> {
    let Type::Path(ty) = ungrouped(ty) else { return None };
    ty.path.segments.last().map(|segment| &segment.ident)
}

/// Spells out `Self`, for a type that is used outside its block.
pub(crate) fn without_self(ty: impl ToTokens, own: &Type) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(ident) if ident == "Self" => own.to_token_stream(),
        TokenTree::Group(group) => {
            let mut replaced = Group::new(group.delimiter(), without_self(group.stream(), own));
            replaced.set_span(group.span());
            replaced.into_token_stream()
        }
        other => other.into(),
    };
    ty.into_token_stream().into_iter().map(replace).collect()
}

/// Moves tokens to a place in the user's code, at which the compiler then reports their errors.
pub(crate) fn located_at(tokens: &TokenStream, span: Span) -> TokenStream {
    let moved = |mut token: TokenTree| {
        token.set_span(span);
        token
    };
    tokens.clone().into_iter().map(moved).collect()
}

/// Returns whether a name or a sign occurs, other than behind a `::`.
pub(crate) fn has_word(tokens: impl ToTokens, word: &str) -> bool {
    let mut colons = 0;
    tokens.into_token_stream().into_iter().any(|token| {
        let text = token.to_string();
        let is_qualified = colons >= 2;
        colons = if text == ":" { colons + 1 } else { 0 };

        match token {
            TokenTree::Group(group) => has_word(group.stream(), word),
            _ => text == word && !is_qualified,
        }
    })
}
