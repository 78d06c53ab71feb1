//! Checks that the files of the library form no large import cycle.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Item, UseTree};

use super::rules::module_path;
use super::source::files;

/// Two files may implement one concept together, such as a handle and its task.
const MAX_CYCLE: usize = 2;

type Module = Vec<String>;

/// Appends the absolute path of each name that `tree` imports below `prefix`.
fn expand(tree: &UseTree, mut prefix: Module, paths: &mut Vec<Module>) {
    let (segment, rest) = match tree {
        UseTree::Path(path) => (&path.ident, Some(&path.tree)),
        UseTree::Name(name) => (&name.ident, None),
        UseTree::Rename(rename) => (&rename.ident, None),
        UseTree::Glob(_) => return paths.push(prefix),
        UseTree::Group(group) => {
            for tree in &group.items {
                expand(tree, prefix.clone(), paths);
            }
            return;
        }
    };
    match segment.to_string().as_str() {
        "crate" => prefix.clear(),
        "super" => drop(prefix.pop()),
        "self" => {}
        name => prefix.push(name.to_owned()),
    }
    match rest {
        Some(rest) => expand(rest, prefix, paths),
        None => paths.push(prefix),
    }
}

/// Returns the modules among `all` from which `text`, the source of `module`, imports.
fn imports<'a>(module: &Module, text: &str, all: &'a [Module]) -> BTreeSet<&'a Module> {
    let mut paths = vec![];
    for item in syn::parse_file(text).unwrap().items {
        if let Item::Use(import) = item {
            expand(&import.tree, module.clone(), &mut paths);
        }
    }
    let owner = |path: &Module| {
        let ancestors = all.iter().filter(|module| path.starts_with(module));
        ancestors.max_by_key(|module| module.len())
    };
    paths.iter().filter_map(owner).collect()
}

/// Whether an import from an enclosing module counts as a dependency.
#[derive(Clone, Copy, PartialEq)]
enum Ancestors {
    Counted,
    Ignored,
}

/// Returns each set of more than [`MAX_CYCLE`] files that all depend on each other.
fn large_cycles(sources: &[(String, String)], ancestors: Ancestors) -> BTreeSet<Vec<String>> {
    let all = Vec::from_iter(sources.iter().map(|(path, _)| module_path(path)));
    let mut direct = BTreeMap::new();
    for (module, (_, text)) in all.iter().zip(sources) {
        let mut used = imports(module, text, &all);
        if ancestors == Ancestors::Ignored {
            used.retain(|other| !module.starts_with(other));
        }
        direct.insert(module, used);
    }
    let reachable = |start| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![start]);
        while let Some(module) = next.pop() {
            next.extend(direct[module].iter().filter(|used| seen.insert(**used)));
        }
        (start, seen)
    };
    let used = BTreeMap::from_iter(all.iter().map(reachable));
    let cycle = |module: &Module| {
        let members = used[module].iter();
        let members = members.filter(|other| used[**other].contains(module));
        Vec::from_iter(members.map(|member| member.join("::")))
    };
    let cycles = all.iter().map(cycle);
    cycles.filter(|cycle| cycle.len() > MAX_CYCLE).collect()
}

#[test]
fn the_redis_store_has_no_large_import_cycle() {
    let mut sources = files("leasehold/src", "rs");
    sources.retain(|(path, _)| path.starts_with("store/redis/"));
    assert!(!sources.is_empty());
    assert_eq!(large_cycles(&sources, Ancestors::Counted), BTreeSet::new());
}

/// Elsewhere, a module may export the items of its files, and share its own with them.
#[test]
fn the_library_has_no_large_import_cycle() {
    let sources = files("leasehold/src", "rs");
    assert!(!sources.is_empty());
    assert_eq!(large_cycles(&sources, Ancestors::Ignored), BTreeSet::new());
}

#[test]
fn a_cycle_of_three_files_is_found_but_not_one_of_two() {
    let sources = |last: &str| {
        let texts = [
            ("x/a.rs", "use super::b::{self, B};"),
            ("x/b/mod.rs", "use crate::{x::c::C as D, y::Y};"),
            ("x/c.rs", last),
        ];
        texts.map(|(path, text)| (path.to_owned(), text.to_owned()))
    };
    for ancestors in [Ancestors::Counted, Ancestors::Ignored] {
        let cycles = |last| large_cycles(&sources(last), ancestors).len();
        assert_eq!(cycles("use super::a::*;"), 1);
        assert_eq!(cycles("use super::b::*;"), 0);
    }
}

#[test]
fn a_cycle_through_an_enclosing_module_is_found_only_if_ancestors_count() {
    let texts = [
        ("x/mod.rs", "use self::a::A;"),
        ("x/a.rs", "use super::b::B;"),
        ("x/b.rs", "use super::Shared;"),
    ];
    let sources = texts.map(|(path, text)| (path.to_owned(), text.to_owned()));
    assert_eq!(large_cycles(&sources, Ancestors::Counted).len(), 1);
    assert_eq!(large_cycles(&sources, Ancestors::Ignored).len(), 0);
}
