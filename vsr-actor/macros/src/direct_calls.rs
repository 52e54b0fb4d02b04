//! Gives a direct call of a transaction, such as `self.pay(…)`, a rollback of its own.
//!
//! That needs a copy of the actor, which a message can do without. So the body moves to a hidden method, which
//! `handle_commit` calls, and a wrapper takes its name.

use crate::{
    method::Method,
    tokens::{is_one_of, local, named, ungrouped},
};
use proc_macro2::TokenStream;
use quote::quote;
use syn::{FnArg, Ident, ImplItemFn, Pat, ReceiverKind, Signature, Type, Visibility, parse_quote};

/// Returns the wrapper, and the hidden method with the body.
pub(crate) fn split(
    method: &Method,
    function: &ImplItemFn,
    actors: &TokenStream,
) -> [ImplItemFn; 2] {
    let mut hidden = function.clone();
    hidden.sig.ident = method.body_name();
    hidden.vis = Visibility::Inherited;
    hidden.attrs.retain(|attribute| !is_one_of(attribute, &["doc"]));
    [wrapper(method, function, actors), hidden]
}

fn wrapper(method: &Method, function: &ImplItemFn, actors: &TokenStream) -> ImplItemFn {
    let Method { cfg, output, .. } = method;
    let mut signature = function.sig.clone();
    let arguments = name_parameters(&mut signature);
    let Some(FnArg::Receiver(receiver)) = signature.inputs.first() else {
        unreachable!("the signature was checked")
    };

    let this = local("this");
    let body = method.body_name();
    let mut call = quote!(Self::#body(#this, #(#arguments),*));
    if matches!(receiver.kind, ReceiverKind::Reference(_, _, Some(_))) {
        call = quote!(#actors::direct_call::restoring_state::<_, #output>(#this, |#this| #call));
    }
    if can_emit(&signature) {
        let context = &arguments[0];
        call = quote!(#actors::direct_call::restoring_outputs::<_, #output>(#context, |#context| #call));
    }

    let self_token = receiver.self_token;
    let docs = named(&function.attrs, "doc");
    let visibility = &function.vis;
    parse_quote! {
        #cfg
        #docs
        #[allow(dead_code, missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "users cannot edit it")]
        #visibility #signature {
            let #this = #self_token;
            #call
        }
    }
}

/// Replaces the pattern of each parameter with a plain name, and returns the names.
fn name_parameters(signature: &mut Signature) -> Vec<Ident> {
    let mut names = Vec::new();
    for parameter in &mut signature.inputs {
        let FnArg::Typed(parameter) = parameter else { continue };
        let name = match &*parameter.pat {
            Pat::Ident(pattern) => pattern.ident.clone(),
            // Only the context may have no name.
            _ => local("context"),
        };

        parameter.attrs.clear();
        *parameter.pat = parse_quote!(#name);
        names.push(name);
    }
    names
}

fn can_emit(signature: &Signature) -> bool {
    let Some(FnArg::Typed(context)) = signature.inputs.iter().nth(1) else { return false };
    matches!(ungrouped(&context.ty), Type::Reference(reference) if reference.mutability.is_some())
}
