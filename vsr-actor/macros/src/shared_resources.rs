//! Gives each `move` closure of a workflow its own clone of the resources, if those are an `Arc`.
//!
//! The closure of a step must own what it uses, so the first step would otherwise take the `Arc` from all later ones.
//! A clone is added only where the `Arc` would be moved, so code that compiles without it keeps its meaning.

use crate::tokens::name_of;
use quote::ToTokens;
use std::mem;
use syn::{
    Expr, ExprCall, ExprMethodCall, FnArg, Ident, ImplItemFn, Macro, Pat, PatIdent, Token,
    parse_quote,
    punctuated::Punctuated,
    visit_mut::{self, VisitMut},
};

type Arguments = Punctuated<Expr, Token![,]>;

/// The macros that are known to treat their arguments as plain expressions.
const LISTS: [&str; 3] = ["vec", "join", "try_join"];

pub(crate) fn clone_into_closures(run: &mut ImplItemFn) {
    let Some(name) = arc_parameter(run) else { return };

    // A macro cannot tell what a second variable with that name holds.
    let mut uses = Uses::of(&name);
    uses.visit_block_mut(&mut run.block);
    if !uses.is_shadowed {
        Cloner(&name).visit_block_mut(&mut run.block);
    }
}

fn arc_parameter(run: &ImplItemFn) -> Option<Ident> {
    let FnArg::Typed(parameter) = run.sig.inputs.iter().nth(2)? else { return None };
    let Pat::Ident(PatIdent { ident, by_ref: None, mutability: None, .. }) = &*parameter.pat else {
        return None;
    };
    (name_of(&parameter.ty)? == "Arc").then(|| ident.clone())
}

/// Returns whether a closure or an async block has `move`, and `None` for any other expression.
fn has_move(expression: &Expr) -> Option<bool> {
    match expression {
        Expr::Closure(closure) => Some(closure.capture.is_some()),
        Expr::Async(block) => Some(block.capture.is_some()),
        _ => None,
    }
}

fn arguments_of(call: &Macro) -> Option<Arguments> {
    call.parse_body_with(Arguments::parse_terminated).ok()
}

/// Finds out how some code uses a variable, and changes nothing.
struct Uses<'a> {
    name: &'a Ident,
    is_inside_move: bool,
    is_moved: bool,
    is_shadowed: bool,
}

impl<'a> Uses<'a> {
    fn of(name: &'a Ident) -> Self {
        Self { name, is_inside_move: false, is_moved: false, is_shadowed: false }
    }
}

impl VisitMut for Uses<'_> {
    fn visit_expr_mut(&mut self, expression: &mut Expr) {
        if let Expr::Path(variable) = expression {
            self.is_moved |= self.is_inside_move && variable.path.is_ident(self.name);
        }

        let is_inside_move = self.is_inside_move || has_move(expression) == Some(true);
        let outer = mem::replace(&mut self.is_inside_move, is_inside_move);
        visit_mut::visit_expr_mut(self, expression);
        self.is_inside_move = outer;
    }

    fn visit_pat_ident_mut(&mut self, binding: &mut PatIdent) {
        self.is_shadowed |= binding.ident == *self.name;
        visit_mut::visit_pat_ident_mut(self, binding);
    }

    fn visit_macro_mut(&mut self, call: &mut Macro) {
        for argument in &mut arguments_of(call).unwrap_or_default() {
            match argument {
                // The left side of `format!("{app}", app = name)` is no variable.
                Expr::Assign(named) => self.visit_expr_mut(&mut named.right),
                _ => self.visit_expr_mut(argument),
            }
        }
    }
}

struct Cloner<'a>(&'a Ident);

impl Cloner<'_> {
    /// The compiler infers the types of closures after those of the other arguments, but not if a block is around them. So
    /// only a closure that comes last, and is the only one, gets a clone.
    fn visit_arguments(&mut self, arguments: &mut Arguments) {
        let is_closure = |argument: &Expr| matches!(argument, Expr::Closure(_));
        let first_closure = arguments.iter().position(is_closure);
        let keeps_order = first_closure.is_none_or(|index| index + 1 == arguments.len());

        for argument in arguments {
            if keeps_order || !is_closure(argument) {
                self.visit_expr_mut(argument);
            }
        }
    }
}

impl VisitMut for Cloner<'_> {
    fn visit_expr_mut(&mut self, expression: &mut Expr) {
        let Some(has_move) = has_move(expression) else {
            return visit_mut::visit_expr_mut(self, expression);
        };
        let name = self.0;
        let mut uses = Uses::of(name);
        uses.visit_expr_mut(expression);
        if !uses.is_moved {
            return;
        }

        // A closure without `move` owns the `Arc` only as long as an inner one takes it.
        if has_move {
            visit_mut::visit_expr_mut(self, expression);
        }
        *expression = parse_quote!({
            let #name = ::core::clone::Clone::clone(&#name);
            #expression
        });
    }

    fn visit_expr_call_mut(&mut self, call: &mut ExprCall) {
        self.visit_expr_mut(&mut call.func);
        self.visit_arguments(&mut call.args);
    }

    fn visit_expr_method_call_mut(&mut self, call: &mut ExprMethodCall) {
        self.visit_expr_mut(&mut call.receiver);
        self.visit_arguments(&mut call.args);
    }

    fn visit_macro_mut(&mut self, call: &mut Macro) {
        let is_list = call
            .path
            .segments
            .last()
            .is_some_and(|last| LISTS.iter().any(|list| last.ident == list));
        if is_list && let Some(mut arguments) = arguments_of(call) {
            arguments.iter_mut().for_each(|argument| self.visit_expr_mut(argument));
            call.tokens = arguments.into_token_stream();
        }
    }
}
