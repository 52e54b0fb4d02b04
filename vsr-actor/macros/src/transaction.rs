//! Finds the parameter `tx: &mut Transaction<Self>`, and gives its type the full path.
//!
//! No prelude can export that name, because many programs about money import a `Transaction` of their own with a glob.

use crate::tokens::{name_of, ungrouped};
use proc_macro2::TokenStream;
use quote::quote;
use syn::{FnArg, GenericArgument, ImplItem, ItemImpl, PathArguments, Type};

/// Recognises `Transaction<Self>`, also with lifetimes, or with the actor's name for `Self`.
pub(crate) fn is_transaction(ty: &Type, own: &Type) -> bool {
    let Type::Path(ty) = ungrouped(ty) else { return false };
    let Some(last) = ty.path.segments.last() else { return false };
    let PathArguments::AngleBracketed(generics) = &last.arguments else { return false };
    let Some(GenericArgument::Type(actor)) = generics.args.last() else { return false };

    let is_own = name_of(actor).is_some_and(|name| name == "Self" || Some(name) == name_of(own));
    last.ident == "Transaction" && is_own
}

/// Resolves the references to it among the parameters of all methods. `actors` is the module that exports it.
pub(crate) fn resolve_in(block: &mut ItemImpl, actors: &TokenStream) {
    for member in &mut block.items {
        let ImplItem::Fn(function) = member else { continue };
        for parameter in &mut function.sig.inputs {
            if let FnArg::Typed(parameter) = parameter
                && let Type::Reference(reference) = ungrouped(&parameter.ty)
                && is_transaction(&reference.elem, &block.self_ty)
                && let Some(generics) = generics_of_bare_name(&reference.elem)
            {
                let path = quote!(#actors::Transaction #generics);
                let mut resolved = reference.clone();
                *resolved.elem = Type::Verbatim(path);
                *parameter.ty = Type::Reference(resolved);
            }
        }
    }
}

/// Returns `None` for a type with a path, which needs no help and may be another. Lifetimes may be left out.
fn generics_of_bare_name(ty: &Type) -> Option<TokenStream> {
    let Type::Path(ty) = ungrouped(ty) else { return None };
    let PathArguments::AngleBracketed(generics) = &ty.path.segments.first()?.arguments else {
        return None;
    };
    Some(if generics.args.len() == 3 { quote!(#generics) } else { quote!(<'_, '_, Self>) })
}
