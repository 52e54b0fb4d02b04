//! The `impl` block below an attribute.

use crate::{
    direct_calls,
    method::Method,
    options::{Mark, Options, Owner},
    signature::LINTS,
    tokens::{is_one_of, name_of, named, refuse},
    transaction,
};
use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::{
    Attribute, Error, FnArg, Ident, ImplItem, ImplItemFn, Item, ItemImpl, Result, Type, Visibility,
};

pub(crate) struct Block {
    pub(crate) options: Options,
    /// The path of the module `vsr_actor::actors`.
    pub(crate) actors: TokenStream,
    /// The type that the block is for, and its name.
    pub(crate) own: Type,
    pub(crate) ident: Ident,
    pub(crate) methods: Vec<Method>,
    marked: Vec<ImplItemFn>,
    /// The block with its unmarked items.
    rest: ItemImpl,
}

impl Block {
    pub(crate) fn parse(
        owner: Owner,
        library: TokenStream,
        options: TokenStream,
        item: TokenStream,
    ) -> Result<Self> {
        let (mut rest, ident) = plain_impl(owner, item)?;
        let options = Options::of_block(owner, options)?;
        let library = options.library.as_ref().map_or(library, ToTokens::to_token_stream);
        let own = (*rest.self_ty).clone();
        refuse_marks(&rest.attrs)?;

        let mut methods = Vec::new();
        let mut marked = Vec::new();
        for mut member in std::mem::take(&mut rest.items) {
            match &mut member {
                ImplItem::Fn(function) => {
                    if let Some(method) = Method::take(function, owner, &own)? {
                        methods.push(method);
                        marked.push(function.clone());
                        continue;
                    }
                }
                ImplItem::Const(constant) => refuse_marks(&constant.attrs)?,
                ImplItem::Type(ty) => {
                    let advice = "remove this type: it follows from the methods, or from an option of the attribute";
                    return refuse(ty, advice);
                }
                _ => {}
            }
            rest.items.push(member);
        }

        Ok(Self { options, actors: quote!(#library::actors), own, ident, methods, marked, rest })
    }

    /// Returns the unmarked functions with this name. With `#[cfg]` there can be several.
    pub(crate) fn unmarked(&mut self, name: &str) -> impl Iterator<Item = &mut ImplItemFn> {
        self.rest.items.iter_mut().filter_map(move |member| match member {
            ImplItem::Fn(function) if function.sig.ident == name => Some(function),
            _ => None,
        })
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.methods.iter().any(|method| method.mark == Mark::Transaction)
    }

    pub(crate) fn has_constant(&self, name: &str) -> bool {
        self.rest
            .items
            .iter()
            .any(|member| matches!(member, ImplItem::Const(constant) if constant.ident == name))
    }

    /// Removes the items that belong to the trait: these functions, and all constants. A misspelt constant
    /// therefore does not compile.
    pub(crate) fn take_trait_items(&mut self, functions: &[&str]) -> TokenStream {
        let taken = self.rest.items.extract_if(.., |member| {
            let visibility = match member {
                ImplItem::Const(constant) => &mut constant.vis,
                ImplItem::Fn(ImplItemFn { sig, vis, .. })
                    if functions.iter().any(|name| sig.ident == name) =>
                {
                    vis
                }
                _ => return false,
            };
            *visibility = Visibility::Inherited;
            true
        });
        taken.map(ToTokens::into_token_stream).collect()
    }

    /// Finds the user's part of a trait function that the marks add to, and returns the statement that uses it.
    pub(crate) fn use_own_part(
        &mut self,
        name: &str,
        statement: impl Fn(&Ident) -> TokenStream,
    ) -> TokenStream {
        let statements = self.unmarked(name).map(|function| {
            // Under its own name it would hide the trait's function.
            function.sig.ident = format_ident!("__own_{}", function.sig.ident);
            function.vis = Visibility::Inherited;

            let cfg = named(&function.attrs, "cfg");
            let statement = statement(&function.sig.ident);
            quote!(#cfg #statement)
        });
        statements.collect()
    }

    pub(crate) fn derive(&self) -> TokenStream {
        let more = &self.options.derive;
        quote!(#[derive(::serde::Serialize, ::serde::Deserialize, #(#more),*)])
    }

    /// Returns the user's methods, and a struct for each marked one.
    pub(crate) fn declarations(&self) -> TokenStream {
        let mut block = self.rest.clone();
        for (method, function) in self.methods.iter().zip(&self.marked) {
            if method.mark == Mark::Transaction {
                block
                    .items
                    .extend(direct_calls::split(method, function, &self.actors).map(ImplItem::Fn));
            } else {
                block.items.push(ImplItem::Fn(function.clone()));
            }
        }
        if self.has_transactions() {
            transaction::resolve_in(&mut block, &self.actors);
        }

        let structures = self.methods.iter().map(|method| match method.mark {
            Mark::Index => method.structure(&quote!()),
            _ => method.structure(&self.derive()),
        });
        let clashes = self.clashes();
        let name_checks = self
            .methods
            .iter()
            .flat_map(|method| [method.explain_taken_name(), method.warn_of_hiding()]);
        quote!(#block #(#structures)* #clashes #(#name_checks)*)
    }

    /// Refuses two methods with one name, because serde would give all messages to the first. Only the compiler
    /// knows whether both are in this build.
    fn clashes(&self) -> TokenStream {
        let mut errors = TokenStream::new();
        for (place, method) in self.methods.iter().enumerate() {
            let name = method.name();
            let advice = format!("another method is named {name:?}: change one `name = \"…\"`");
            let error = quote_spanned!(method.ident.span()=> ::core::compile_error!(#advice););

            for earlier in &self.methods[..place] {
                let are_messages = earlier.mark.is_message() && method.mark.is_message();
                if (are_messages || earlier.mark == method.mark) && earlier.name() == name {
                    errors.extend([earlier.cfg.clone(), method.cfg.clone(), error.clone()]);
                }
            }
        }
        errors
    }
}

fn plain_impl(owner: Owner, item: TokenStream) -> Result<(ItemImpl, Ident)> {
    let attribute = owner.name();
    let Item::Impl(block) = syn::parse2(item)? else {
        let advice = format!("put `#[{attribute}]` above the `impl` block with the type's methods");
        return Err(Error::new(Span::call_site(), advice));
    };

    let ident = match name_of(&block.self_ty) {
        Some(ident) if block.generics.params.is_empty() => ident.clone(),
        _ => {
            let advice = "one name stands for one stored type: write `impl` for a struct or an enum without generics";
            return refuse(&block.self_ty, advice);
        }
    };
    if let Some((path, _)) = &block.trait_ {
        return refuse(
            path,
            format!("`#[{attribute}]` implements the trait: write `impl {ident}`"),
        );
    }
    Ok((block, ident))
}

fn refuse_marks(attributes: &[Attribute]) -> Result<()> {
    match attributes.iter().find(|attribute| Mark::of(attribute).is_some()) {
        Some(mark) => refuse(mark, "only a method can have this mark: put it above a `fn`"),
        None => Ok(()),
    }
}

/// Returns an item without the attributes that only this crate understands.
pub(crate) fn without_marks(item: TokenStream, actors: &TokenStream) -> TokenStream {
    let Ok(mut block) = syn::parse2::<ItemImpl>(item.clone()) else { return item };
    let is_no_mark = |attribute: &Attribute| Mark::of(attribute).is_none();

    block.attrs.retain(is_no_mark);
    for member in &mut block.items {
        match member {
            ImplItem::Const(constant) => constant.attrs.retain(is_no_mark),
            ImplItem::Fn(function) => {
                function.attrs.retain(is_no_mark);
                for parameter in &mut function.sig.inputs {
                    let FnArg::Typed(parameter) = parameter else { continue };
                    parameter.attrs.retain(|attribute| is_one_of(attribute, LINTS));
                }
            }
            _ => {}
        }
    }
    transaction::resolve_in(&mut block, actors);
    block.into_token_stream()
}
