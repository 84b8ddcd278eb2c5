//! `#[boxed]`, for async functions that other crates await.
//!
//! rustc compiles the body of an `async fn`, and everything that it instantiates, in each crate that awaits it. A function
//! that returns a boxed future is compiled once, at the cost of one allocation per call.
//!
//! The signature gets no bound such as `'a: 'b`. With one in scope, rustc does not cache its proofs of `Send`, and repeats
//! them for every nested future (rust-lang/rust#157595).

use proc_macro::TokenStream;
use quote::quote;
use syn::visit_mut::{self, VisitMut};
use syn::{Ident, ItemFn, Lifetime, PatIdent, Receiver, ReceiverKind, ReturnType, TypeReference};
use syn::{parse_macro_input, parse_quote};

/// Makes an `async fn` return `Pin<Box<dyn Future + Send>>`. The future may borrow every argument; its output may not.
///
/// A method of a generic type is compiled in the lowest crate that calls it with those type arguments. A function with type
/// parameters of its own gains nothing.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(item as ItemFn);
    let signature = &mut function.sig;
    if signature.asyncness.take().is_none() {
        let error = syn::Error::new_spanned(signature, "#[boxed] needs an async function");
        return error.to_compile_error().into();
    }
    let mut inputs = Inputs::default();
    signature.inputs.iter_mut().for_each(|input| inputs.visit_fn_arg_mut(input));
    signature.generics.params.push(parse_quote!('boxed));
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote! {
        -> ::core::pin::Pin<Box<dyn ::core::future::Future<Output = #output> + Send + 'boxed>>
    };
    let ItemFn { attrs, vis, sig, block, .. } = function;
    let (names, statements) = (inputs.names, block.stmts);
    // As with an `async fn`, the future owns each argument whole, whatever parts of it the body uses.
    let future = quote!(async move { #(let _ = &#names;)* #(#statements)* });
    // Optimised builds share an instance of a generic function between crates only if it is never inlined.
    quote!(#(#attrs)* #[inline(never)] #vis #sig { Box::pin(#future) }).into()
}

/// Collects the arguments of a signature, and gives its elided lifetimes the name `'boxed`.
#[derive(Default)]
struct Inputs {
    names: Vec<Ident>,
}

impl VisitMut for Inputs {
    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        self.names.push(pattern.ident.clone());
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = Lifetime::new("'boxed", lifetime.span());
        }
    }

    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        self.names.push(Ident::new("self", receiver.self_token.span));
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| parse_quote!('_));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        self.visit_lifetime_mut(reference.lifetime.get_or_insert_with(|| parse_quote!('_)));
        // A caller cannot shorten the lifetimes behind `&mut`. They outlive the reference without a name or a bound.
        if reference.mutability.is_none() {
            self.visit_type_mut(&mut reference.elem);
        }
    }

    /// The lifetimes in `Fn(&T)` are its own.
    fn visit_parenthesized_generic_arguments_mut(
        &mut self,
        _: &mut syn::ParenthesizedGenericArguments,
    ) {
    }
}
