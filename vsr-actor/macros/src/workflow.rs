//! What `#[workflow]` writes.

use crate::{
    block::Block,
    options::Mark,
    reads, signature,
    tokens::{local, located_at, refuse, ungrouped, without_self},
};
use proc_macro2::TokenStream;
use quote::{ToTokens, quote, quote_spanned};
use syn::{FnArg, ReceiverKind, Result, Signature, Type, parse_quote, spanned::Spanned};

const RUN: &str = "async fn run(self, cx: WorkflowContext<Self>) -> Result<Output, WorkflowError>";

pub(crate) fn expand(mut block: Block) -> Result<TokenStream> {
    let run = signature_of_run(&mut block)?;
    if block.options.state.is_none()
        && let Some(update) = block.methods.iter().find(|method| method.mark == Mark::Update)
    {
        let advice =
            "an update changes the workflow's state: add `state = YourState` to `#[workflow]`";
        return refuse(&update.ident, advice);
    }

    let Block { actors, own, .. } = &block;
    let actor = quote!(#actors::workflows::Run<#own>);
    let trait_items =
        block.take_trait_items(&["introduced_in", "signal_introduced_in", "fairness_key"]);
    let list = reads::list(&mut block, &actor);

    let declarations = block.declarations();
    let reads = reads::implementations(&block, &actor);
    let output = output(&block, &run);
    let code = code(&block, &run);

    let Block { actors, own, options, .. } = &block;
    let name = &options.name;
    let signal = options.signal.as_ref().map_or(quote!(()), Type::to_token_stream);
    let state = options.state.iter();
    Ok(quote! {
        #declarations
        #reads
        #code

        impl #actors::workflows::Workflow for #own {
            const NAME: &'static str = #name;
            type Signal = #signal;
            type Output = #output;

            #list
            #trait_items
        }

        #(impl #actors::workflows::WorkflowState for #own { type State = #state; })*
    })
}

fn signature_of_run(block: &mut Block) -> Result<Signature> {
    let Some(run) = block.unmarked("run").next().map(|function| function.sig.clone()) else {
        return refuse(&block.ident, format!("this workflow has no code: add `{RUN}`"));
    };

    let owns_input = run.receiver().is_some_and(|input| matches!(input.kind, ReceiverKind::Value));
    let is_plain = run.asyncness.is_some() && run.generics.params.is_empty();
    if !(owns_input && is_plain && (2..=3).contains(&run.inputs.len())) {
        let advice =
            format!("write `{RUN}`, with one more parameter for resources if it needs any");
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
fn code(block: &Block, run: &Signature) -> TokenStream {
    let span = run.ident.span();
    let actors = located_at(&block.actors, span);
    let own = &block.own;
    let context = run.inputs.iter().find_map(|input| match input {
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
