//! Forbids import cycles between the files of a crate.
//!
//! A file depends on the files that define the items named in its non-test code. Paths are
//! resolved through imports and re-exports, but a `mod` declaration or a re-export is not itself a
//! dependency. Method calls are not resolved.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proc_macro2::{TokenStream, TokenTree};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ImplItem, Item, ItemMod, Lit, Meta, Token, UseTree, Visibility};

use super::source::files;

/// The text of each file, by its path relative to `src`.
type Sources = BTreeMap<String, String>;
/// The files that each file depends on.
type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;
type Path = Vec<String>;
/// An index into the modules of a crate. The crate root is 0.
type ModuleId = usize;

/// A module. Each file of a `#[cfg_attr(…, path = …)]` pair is a module of its own.
#[derive(Default)]
struct Module {
    file: String,
    parent: ModuleId,
    definitions: Vec<(String, Definition)>,
    /// Imports and re-exports by name. The name of a glob import is `*`.
    imports: Vec<(String, Path)>,
    /// The paths that the module's code names.
    references: Vec<Path>,
    /// Whether a macro invocation may define items that are missing from `definitions`.
    has_generated_items: bool,
}

#[derive(Clone, Copy)]
enum Definition {
    Module(ModuleId),
    ItemIn(ModuleId),
}

/// Collects the definitions, imports and references of one module and its children.
struct Collector<'a> {
    sources: &'a Sources,
    modules: &'a mut Vec<Module>,
    id: ModuleId,
    /// The directory of the module's children: empty, or with a trailing slash.
    directory: String,
}

impl Collector<'_> {
    fn module(&mut self) -> &mut Module {
        &mut self.modules[self.id]
    }

    fn child(&mut self, name: &str, file: String) -> Collector<'_> {
        let (parent, id) = (self.id, self.modules.len());
        let definition = (name.to_owned(), Definition::Module(id));
        self.module().definitions.push(definition);
        self.modules.push(Module {
            file,
            parent,
            ..Module::default()
        });
        Collector {
            sources: self.sources,
            modules: self.modules,
            id,
            directory: format!("{}{name}/", self.directory),
        }
    }

    fn read_file(&mut self) {
        let file = &self.modules[self.id].file;
        let parsed = syn::parse_file(&self.sources[file]);
        self.visit_file(&parsed.unwrap_or_else(|error| panic!("{file}: {error}")));
    }

    fn import(&mut self, tree: &UseTree, mut path: Path, is_reexport: bool) {
        let (last, name) = match tree {
            UseTree::Path(tree) => {
                path.push(tree.ident.to_string());
                return self.import(&tree.tree, path, is_reexport);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.import(tree, path.clone(), is_reexport);
                }
                return;
            }
            UseTree::Name(tree) => (Some(&tree.ident), None),
            UseTree::Rename(tree) => (Some(&tree.ident), Some(tree.rename.to_string())),
            UseTree::Glob(_) => (None, Some("*".to_owned())),
        };
        path.extend(last.filter(|last| *last != "self").map(ToString::to_string));
        if !is_reexport {
            self.module().references.push(path.clone());
        }
        let name = name.or_else(|| path.last().cloned()).unwrap();
        self.module().imports.push((name, path));
    }

    /// Records the paths in the tokens of a macro or an attribute, which have no syntax tree.
    fn scan(&mut self, tokens: TokenStream) {
        let (mut paths, mut punctuation) = (vec![Path::new()], String::new());
        for token in tokens {
            match token {
                TokenTree::Punct(punct) => {
                    punctuation.push(punct.as_char());
                    continue;
                }
                TokenTree::Ident(ident) if punctuation == "::" => {
                    paths.last_mut().unwrap().push(ident.to_string());
                }
                // A field or a method.
                TokenTree::Ident(_) if punctuation == "." => paths.push(vec![]),
                TokenTree::Ident(ident) => paths.push(vec![ident.to_string()]),
                TokenTree::Group(group) => self.scan(group.stream()),
                TokenTree::Literal(_) => {}
            }
            punctuation.clear();
        }
        self.module().references.extend(paths);
    }
}

impl Visit<'_> for Collector<'_> {
    fn visit_item(&mut self, item: &Item) {
        let (attributes, name) = match item {
            Item::Const(item) => (&item.attrs, Some(&item.ident)),
            Item::Enum(item) => (&item.attrs, Some(&item.ident)),
            Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
            Item::Macro(item) => (&item.attrs, item.ident.as_ref()),
            Item::Static(item) => (&item.attrs, Some(&item.ident)),
            Item::Struct(item) => (&item.attrs, Some(&item.ident)),
            Item::Trait(item) => (&item.attrs, Some(&item.ident)),
            Item::Type(item) => (&item.attrs, Some(&item.ident)),
            Item::Impl(item) => (&item.attrs, None),
            Item::Mod(item) => (&item.attrs, None),
            Item::Use(item) => (&item.attrs, None),
            _ => return,
        };
        if is_test_only(attributes) {
            return;
        }
        if let Some(name) = name {
            let definition = (name.to_string(), Definition::ItemIn(self.id));
            self.module().definitions.push(definition);
        } else if matches!(item, Item::Macro(_)) {
            self.module().has_generated_items = true;
        }
        visit::visit_item(self, item);
    }

    fn visit_impl_item(&mut self, item: &ImplItem) {
        if !matches!(item, ImplItem::Fn(method) if is_test_only(&method.attrs)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &ItemMod) {
        let name = item.ident.to_string();
        if let Some((_, items)) = &item.content {
            let file = self.module().file.clone();
            let mut child = self.child(&name, file);
            return items.iter().for_each(|item| child.visit_item(item));
        }
        let mut files = vec![format!("{name}.rs"), format!("{name}/mod.rs")];
        files.extend(item.attrs.iter().filter_map(alternative_file));
        for file in &mut files {
            file.insert_str(0, &self.directory);
        }
        files.retain(|file| self.sources.contains_key(file));
        assert!(!files.is_empty(), "no file for {}{name}", self.directory);
        for file in files {
            self.child(&name, file).read_file();
        }
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if item.leading_colon.is_none() {
            let is_reexport = !matches!(item.vis, Visibility::Inherited);
            self.import(&item.tree, vec![], is_reexport);
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        if path.leading_colon.is_none() {
            let names = path.segments.iter().map(|part| part.ident.to_string());
            self.module().references.push(names.collect());
        }
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &syn::Macro) {
        self.visit_path(&invocation.path);
        self.scan(invocation.tokens.clone());
    }

    fn visit_attribute(&mut self, attribute: &Attribute) {
        if let Meta::List(list) = &attribute.meta {
            self.scan(list.tokens.clone());
        }
    }
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let condition = attribute.parse_args::<syn::Ident>();
        attribute.path().is_ident("cfg") && condition.is_ok_and(|name| name == "test")
    })
}

/// Returns the file that a `#[cfg_attr(…, path = "file")]` attribute selects.
fn alternative_file(attribute: &Attribute) -> Option<String> {
    let arguments = attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated);
    arguments.ok()?.iter().find_map(|argument| {
        if let Meta::NameValue(pair) = argument
            && pair.path.is_ident("path")
            && let Expr::Lit(value) = &pair.value
            && let Lit::Str(file) = &value.lit
        {
            return Some(file.value());
        }
        None
    })
}

/// Resolves paths to their definitions. Items of other crates have none.
struct Resolver<'a> {
    modules: &'a [Module],
    /// The lookups in progress. `use a::a;` would otherwise recurse forever.
    pending: Vec<(ModuleId, &'a str)>,
}

impl<'a> Resolver<'a> {
    fn resolve(&mut self, from: ModuleId, path: &'a [String]) -> Vec<Definition> {
        let mut found = vec![Definition::Module(from)];
        for name in path {
            let modules = found.iter().filter_map(|definition| match definition {
                Definition::Module(id) => Some(*id),
                Definition::ItemIn(_) => None,
            });
            let modules: Vec<_> = modules.collect();
            if modules.is_empty() {
                // The rest of the path names a variant or an associated item.
                break;
            }
            found = modules
                .iter()
                .flat_map(|id| self.lookup(*id, name))
                .collect();
        }
        found
    }

    fn lookup(&mut self, id: ModuleId, name: &'a str) -> Vec<Definition> {
        let module = &self.modules[id];
        match name {
            "crate" => return vec![Definition::Module(0)],
            "self" => return vec![Definition::Module(id)],
            "super" => return vec![Definition::Module(module.parent)],
            _ => {}
        }
        let definitions = module.definitions.iter().filter(|(own, _)| own == name);
        let mut found: Vec<_> = definitions.map(|(_, definition)| *definition).collect();
        if self.pending.contains(&(id, name)) {
            return found;
        }
        self.pending.push((id, name));
        let imports = |name| module.imports.iter().filter(move |(own, _)| own == name);
        found.extend(imports(name).flat_map(|(_, path)| self.resolve(id, path)));
        if found.is_empty() && imports(name).next().is_none() {
            for (_, path) in imports("*") {
                for glob in self.resolve(id, path) {
                    if let Definition::Module(glob) = glob {
                        found.extend(self.lookup(glob, name));
                    }
                }
            }
            if found.is_empty() && module.has_generated_items {
                found.push(Definition::ItemIn(id));
            }
        }
        self.pending.pop();
        found
    }
}

/// Returns the shortest chain of dependencies from one file to another, including both.
fn shortest_chain<'a>(graph: &Graph<'a>, from: &'a str, to: &str) -> Option<Vec<&'a str>> {
    let (mut queue, mut seen) = (VecDeque::from([vec![from]]), BTreeSet::from([from]));
    while let Some(chain) = queue.pop_front() {
        let last = *chain.last()?;
        if last == to {
            return Some(chain);
        }
        for next in graph.get(last).into_iter().flatten() {
            if seen.insert(next) {
                queue.push_back([&chain[..], &[next]].concat());
            }
        }
    }
    None
}

/// Returns the shortest cycle through each dependency that is part of one.
fn cycles(sources: &Sources, root: &str) -> Vec<String> {
    let mut modules = vec![Module {
        file: root.to_owned(),
        ..Module::default()
    }];
    Collector {
        sources,
        modules: &mut modules,
        id: 0,
        directory: String::new(),
    }
    .read_file();

    let mut resolver = Resolver {
        modules: &modules,
        pending: vec![],
    };
    let mut graph = Graph::new();
    for (id, module) in modules.iter().enumerate() {
        for path in &module.references {
            for definition in resolver.resolve(id, path) {
                if let Definition::ItemIn(owner) = definition
                    && modules[owner].file != module.file
                {
                    graph
                        .entry(&module.file)
                        .or_default()
                        .insert(&modules[owner].file);
                }
            }
        }
    }

    let mut cycles = BTreeSet::new();
    for (from, targets) in &graph {
        for mut cycle in targets
            .iter()
            .filter_map(|to| shortest_chain(&graph, to, from))
        {
            // Start at the first file by name, so that each cycle is reported once.
            let first = (0..cycle.len()).min_by_key(|at| cycle[*at]).unwrap();
            cycle.rotate_left(first);
            cycles.insert(format!("{} -> {}", cycle.join(" -> "), cycle[0]));
        }
    }
    cycles.into_iter().collect()
}

fn assert_no_cycles(folder: &str, root: &str) {
    let cycles = cycles(&files(folder, "rs").into_iter().collect(), root);
    assert!(
        cycles.is_empty(),
        "import cycles in {folder}:\n{}",
        cycles.join("\n")
    );
}

#[test]
fn the_library_has_no_import_cycles() {
    assert_no_cycles("leasehold/src", "lib.rs");
}

#[test]
fn the_cli_has_no_import_cycles() {
    assert_no_cycles("leasehold-cli/src", "main.rs");
}

fn cycles_in(files: &[(&str, &str)]) -> Vec<String> {
    let files = files.iter().map(|&(path, text)| (path.into(), text.into()));
    cycles(&files.collect(), "lib.rs")
}

/// Returns the cycles of a crate in which `b.rs` uses `a.rs`, and `a.rs` contains `code`.
fn cycles_with(code: &str) -> Vec<String> {
    cycles_in(&[
        ("lib.rs", "mod a; mod b; pub use b::{B as Renamed, b};"),
        ("a.rs", &format!("pub struct A; {code}")),
        (
            "b.rs",
            "use crate::a::A; pub struct B; pub fn b() {} generate!(Generated);",
        ),
    ])
}

#[test]
fn detects_each_way_to_name_an_item() {
    for code in [
        "use crate::b::B;",
        "use crate::Renamed;",
        "use crate::b::Generated;",
        "use super::{b::{self}}; fn f(_: Vec<b::B>) {}",
        "use crate::b::*; fn f(_: B) {}",
        "pub use crate::b::B; fn f(_: B) {}",
        "fn f() { super::b::B::new(); }",
        "fn f() { crate::b(); }",
        "fn f() { assert!(g(crate::b::B)); }",
        "macro_rules! m { () => { $crate::b::B } }",
        "#[arg(value_parser = crate::b::b)] struct S;",
        "mod inner { use super::super::b::B; }",
    ] {
        assert_eq!(cycles_with(code), ["a.rs -> b.rs -> a.rs"], "{code}");
    }
}

#[test]
fn ignores_reexports_tests_docs_and_other_crates() {
    for code in [
        "pub(crate) use crate::b::B;",
        "#[cfg(test)] mod tests { use crate::b::B; }",
        "#[cfg(test)] mod tests;",
        "impl A { #[cfg(test)] fn f(_: crate::b::B) {} }",
        "/// [`crate::b::B`]\nconst S: &str = \"crate::b::B\";",
        "use other::b::B; fn f(_: B) {}",
    ] {
        assert!(cycles_with(code).is_empty(), "{code}");
    }
}

#[test]
fn a_parent_depends_on_a_child_only_if_it_names_one_of_its_items() {
    let with = |parent| {
        let child = ("a/b.rs", "use super::A; pub struct B;");
        cycles_in(&[("lib.rs", "mod a;"), ("a/mod.rs", parent), child])
    };
    assert!(with("mod b; pub use b::B; struct A;").is_empty());
    assert_eq!(
        with("mod b; struct A(b::B);"),
        ["a/b.rs -> a/mod.rs -> a/b.rs"]
    );
}

#[test]
fn reports_the_cycles_through_both_files_of_a_conditional_module() {
    let root = "mod a; mod b; #[cfg_attr(windows, path = \"no_c.rs\")] mod c; pub use b::*;";
    let c = "use crate::a::A; pub struct C; impl C {}";
    let found = cycles_in(&[
        ("lib.rs", root),
        ("a.rs", "pub struct A(crate::B);"),
        ("b.rs", "pub struct B(crate::c::C);"),
        ("c.rs", c),
        ("no_c.rs", c),
    ]);
    assert_eq!(
        found,
        [
            "a.rs -> b.rs -> c.rs -> a.rs",
            "a.rs -> b.rs -> no_c.rs -> a.rs"
        ]
    );
}
