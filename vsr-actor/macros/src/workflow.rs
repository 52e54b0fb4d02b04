//! What `#[workflow]` and `#[saga]` write.

use crate::{
    block::Block,
    options::{Mark, Owner},
    reads, shared_resources, signature,
    tokens::{local, located_at, refuse, ungrouped, without_self},
};
use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::{FnArg, ReceiverKind, Result, Signature, Type, parse_quote, spanned::Spanned};

pub(crate) fn expand(mut block: Block, owner: Owner) -> Result<TokenStream> {
    let run = signature_of_run(&mut block, owner)?;
    if block.options.state.is_none()
        && let Some(update) = block.methods.iter().find(|method| method.mark == Mark::Update)
    {
        let advice = format!(
            "an update changes the workflow's state: add `state = YourState` to `#[{}]`",
            owner.name()
        );
        return refuse(&update.ident, advice);
    }

    block.unmarked("run").for_each(shared_resources::clone_into_closures);
    let defaults = (owner == Owner::Saga).then(|| saga_defaults(&block));

    let Block { actors, own, .. } = &block;
    let actor = quote!(#actors::workflows::Run<#own>);
    let trait_items =
        block.take_trait_items(&["introduced_in", "signal_introduced_in", "fairness_key"]);
    let list = reads::list(&mut block, &actor);

    let declarations = block.declarations();
    let reads = reads::implementations(&block, &actor);
    let output = output(&block, &run);
    let code = code(&block, &run, owner);

    let Block { actors, own, options, .. } = &block;
    let name = &options.name;
    let signal = options.signal.as_ref().map_or(quote!(()), Type::to_token_stream);
    let state = options.state.iter();
    let visit_state = options.state.is_some().then(|| visit_state(&block));
    Ok(quote! {
        #declarations
        #reads
        #code

        impl #actors::workflows::Workflow for #own {
            const NAME: &'static str = #name;
            type Signal = #signal;
            type Output = #output;

            #defaults
            #list
            #visit_state
            #trait_items
        }

        #(impl #actors::workflows::WorkflowState for #own { type State = #state; })*
    })
}

/// Lets an export show the state with its Rust type.
fn visit_state(Block { actors, .. }: &Block) -> TokenStream {
    let stored = local("stored");
    let visitor = local("visitor");
    quote! {
        fn __visit_state(#stored: &#actors::Encoded, #visitor: &mut impl #actors::VisitValue) {
            #actors::VisitValue::visit(#visitor, #actors::workflows::__shown_state::<Self>(#stored));
        }
    }
}

/// Returns the constants that keep a saga from paying twice or a wrong amount, unless the block sets them itself.
fn saga_defaults(block: &Block) -> TokenStream {
    let duration = quote!(::core::time::Duration);
    let mut defaults = TokenStream::new();
    if !block.has_constant("UNIQUE_KEYS") {
        defaults.extend(quote!(
            const UNIQUE_KEYS: bool = true;
        ));
    }
    if !block.has_constant("KEY_RETENTION") {
        defaults.extend(quote!(const KEY_RETENTION: #duration = #duration::MAX;));
    }
    if !block.has_constant("MIGRATION") {
        let actors = &block.actors;
        defaults.extend(
            quote!(const MIGRATION: #actors::MigrationRules = #actors::MigrationRules::CHECKED;),
        );
    }
    defaults
}

fn signature_of_run(block: &mut Block, owner: Owner) -> Result<Signature> {
    let expected = if owner == Owner::Saga {
        "async fn run(self, mut cx: Saga<Self>) -> Result<Output, Aborted>"
    } else {
        "async fn run(self, cx: WorkflowContext<Self>) -> Result<Output, WorkflowError>"
    };
    let Some(run) = block.unmarked("run").next().map(|function| function.sig.clone()) else {
        return refuse(&block.ident, format!("this workflow has no code: add `{expected}`"));
    };

    let owns_input = run.receiver().is_some_and(|input| matches!(input.kind, ReceiverKind::Value));
    let is_plain = run.asyncness.is_some() && run.generics.params.is_empty();
    if !(owns_input && is_plain && (2..=3).contains(&run.inputs.len())) {
        let advice =
            format!("write `{expected}`, with one more parameter for resources if it needs any");
        return refuse(&run.ident, advice);
    }
    Ok(run)
}

fn output(block: &Block, run: &Signature) -> TokenStream {
    let result = signature::output(run, &block.own);
    let actors = located_at(&block.actors, result.span());
    quote_spanned!(result.span()=> <#result as #actors::returned::RunResult>::Output)
}

/// Implements `WorkflowCode` for the resources that `run` takes, or else for any.
fn code(block: &Block, run: &Signature, owner: Owner) -> TokenStream {
    let span = run.ident.span();
    let actors = located_at(&block.actors, span);
    let own = &block.own;
    let context = run.inputs.iter().find_map(|input| match input {
        // The compiler then refuses a `run` with any other context.
        FnArg::Typed(_) if owner == Owner::Saga => {
            Some(quote_spanned!(span=> #actors::workflows::saga::Saga<#own>))
        }
        FnArg::Typed(taken) => Some(without_self(&taken.ty, own)),
        FnArg::Receiver(_) => None,
    });
    let resources = local("resources");
    let (generics, resource_type, argument) = match run.inputs.iter().nth(2) {
        Some(FnArg::Typed(taken)) => {
            (None, without_self(lasting(&taken.ty), own), Some(&resources))
        }
        _ => (Some(quote!(<__Resources>)), quote!(__Resources), None),
    };

    quote_spanned! {span=>
        impl #generics #actors::workflows::WorkflowCode<#resource_type> for #own {
            fn code(
                self,
                cx: #actors::workflows::WorkflowContext<Self>,
                #resources: #resource_type,
            ) -> impl ::core::future::Future<
                Output = ::core::result::Result<
                    <Self as #actors::workflows::Workflow>::Output,
                    #actors::workflows::WorkflowError,
                >,
            > + ::core::marker::Send + 'static {
                <#context as #actors::workflows::saga::RunContext<Self, _>>::enter(
                    cx,
                    move |cx| Self::run(self, cx, #argument),
                )
            }
        }
    }
}

/// Makes `&App` a `&'static App`, because a workflow outlives any other borrow.
fn lasting(resources: &Type) -> Type {
    let mut resources = ungrouped(resources).clone();
    if let Type::Reference(reference) = &mut resources {
        reference.lifetime = Some(parse_quote!('static));
    }
    resources
}
