//! Finds the public async methods in the library's source, and writes a call of each.

use std::path::Path;

use syn::{
    FnArg, ImplItem, Item, ItemImpl, PathArguments, PathSegment, ReturnType, Signature, Type,
    TypeParamBound, Visibility,
};

pub(crate) struct Method {
    /// The type of the variable `it`.
    pub(crate) receiver: String,
    pub(crate) call: String,
}

pub(crate) fn all() -> Vec<Method> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../leasehold/src");
    let list = |directory| {
        root.join(directory)
            .read_dir()
            .expect("the directory exists")
    };
    let mut methods = vec![];
    for file in ["client", "lock"].into_iter().flat_map(list).flatten() {
        let source = std::fs::read_to_string(file.path()).expect("it is a source file");
        let items = syn::parse_file(&source).expect("the source is valid").items;
        for item in &items {
            if let Item::Impl(block) = item
                && let Type::Path(receiver) = &*block.self_ty
            {
                let name = receiver.path.segments[0].ident.to_string();
                let receiver = match name.as_str() {
                    "Guard" => "MutexGuard",
                    "ValueGuard" => "ValueGuard<String>",
                    other => other,
                };
                let calls = block
                    .items
                    .iter()
                    .flat_map(|item| calls(item, receiver, &items));
                methods.extend(calls.map(|call| Method {
                    receiver: receiver.to_owned(),
                    call,
                }));
            }
        }
    }
    methods
}

fn calls(item: &ImplItem, receiver: &str, file: &[Item]) -> Vec<String> {
    match item {
        ImplItem::Fn(method)
            if matches!(method.vis, Visibility::Public(_)) && is_async(&method.sig) =>
        {
            let name = &method.sig.ident;
            let arguments =
                Vec::from_iter(method.sig.inputs.iter().filter_map(argument)).join(", ");
            vec![match method.sig.receiver() {
                Some(_) => format!("it.{name}({arguments})"),
                None => format!("{receiver}::{name}({arguments})"),
            }]
        }
        ImplItem::Macro(forms) if forms.mac.path.is_ident("try_with") => {
            let tokens = forms.mac.tokens.to_string();
            let names = tokens
                .split_whitespace()
                .filter(|word| word.starts_with("try_with"));
            let call = |(name, wait)| format!("it.{name}({wait}async |_| work!(()))");
            names.zip(["", "any(), "]).map(call).collect()
        }
        ImplItem::Macro(shared) if shared.mac.path.is_ident("counter_methods") => {
            let methods = counter_methods(file);
            methods
                .iter()
                .flat_map(|method| calls(method, receiver, file))
                .collect()
        }
        _ => vec![],
    }
}

/// Parses the methods in the definition of `counter_methods!`.
fn counter_methods(file: &[Item]) -> Vec<ImplItem> {
    let rule = file.iter().find_map(|item| match item {
        Item::Macro(item) if item.ident.as_ref()? == "counter_methods" => {
            Some(item.mac.tokens.to_string())
        }
        _ => None,
    });
    let rule = rule.expect("the file defines the macro");
    let (_, body) = rule.split_once("=>").expect("the macro has a rule");
    // Without its `$`, the macro's parameter parses as a type.
    let body = body.trim_end_matches(';').replace('$', "");
    let block = syn::parse_str::<ItemImpl>(&format!("impl Counter {body}"));
    block.expect("the rule defines methods").items
}

fn is_async(signature: &Signature) -> bool {
    signature.asyncness.is_some()
        || matches!(&signature.output, ReturnType::Type(_, output) if bound(output).is_some_and(|bound| bound.ident == "Future"))
}

/// Returns the first trait of an `impl Trait`, or of a reference to one.
fn bound(of: &Type) -> Option<&PathSegment> {
    match of {
        Type::Reference(reference) => bound(&reference.elem),
        Type::ImplTrait(opaque) => match opaque.bounds.first()? {
            TypeParamBound::Trait(bound) => bound.path.segments.last(),
            _ => None,
        },
        _ => None,
    }
}

fn argument(parameter: &FnArg) -> Option<String> {
    let FnArg::Typed(parameter) = parameter else {
        return None;
    };
    let Some(bound) = bound(&parameter.ty) else {
        return Some("any()".to_owned());
    };
    Some(match (bound.ident.to_string().as_str(), &bound.arguments) {
        ("Future", PathArguments::None) => "async {}".to_owned(),
        ("Future", _) => "async { work!(()) }".to_owned(),
        ("Identity", _) => "&Client::owner(any())".to_owned(),
        ("RangeBounds", _) => "..".to_owned(),
        ("Fn", _) => "|_| true".to_owned(),
        (_, PathArguments::Parenthesized(closure)) => {
            let is_computation =
                matches!(&*parameter.pat, syn::Pat::Ident(name) if name.ident == "compute");
            let output = if is_computation {
                "Result<_, ()>"
            } else {
                "()"
            };
            format!(
                "async |{}| work!({output})",
                "_, ".repeat(closure.inputs.len())
            )
        }
        (other, _) => unreachable!("add an argument for `impl {other}`"),
    })
}
