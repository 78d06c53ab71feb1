//! Reads and preprocesses source files.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Blanks comments, strings and test modules, preserving line numbers.
pub(crate) fn clean(text: &str) -> String {
    cached(text, TestModules::Blank)
}

/// Blanks comments and strings, preserving line numbers.
pub(crate) fn blank(text: &str) -> String {
    cached(text, TestModules::Keep)
}

/// Blanks each text once. Many rules read the same files, and a debug build tokenizes slowly.
fn cached(text: &str, test_modules: TestModules) -> String {
    static CACHE: Mutex<BTreeMap<(TestModules, String), String>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = cache.entry((test_modules, text.to_owned()));
    entry
        .or_insert_with(|| Blanked::of(text, test_modules))
        .clone()
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TestModules {
    Keep,
    Blank,
}

/// A copy of `text` that starts as whitespace, and receives each token that the rules may see.
///
/// It walks tokens and not the syntax tree, because syn's visitor skips the bodies of macros.
struct Blanked<'a> {
    text: &'a str,
    code: Vec<u8>,
    test_modules: TestModules,
}

impl<'a> Blanked<'a> {
    fn of(text: &'a str, test_modules: TestModules) -> String {
        let mut this = Self {
            text,
            code: vec![b' '; text.len()],
            test_modules,
        };
        for (at, _) in text.match_indices('\n') {
            this.code[at] = b'\n';
        }
        this.walk(text.parse().expect("the text is not Rust"));
        String::from_utf8(this.code).unwrap()
    }

    fn walk(&mut self, stream: TokenStream) {
        let tokens = Vec::from_iter(stream);
        let mut rest = tokens.as_slice();
        while let [token, after @ ..] = rest {
            if self.test_modules == TestModules::Blank
                && let Some(after) = after_test_module(rest)
            {
                rest = after;
                continue;
            }
            let Range { start, end } = token.span().byte_range();
            match (token, &self.text.as_bytes()[start..end]) {
                // A doc comment becomes an attribute, whose tokens have the span of the comment.
                (_, [b'/', b'/' | b'*', ..]) => {}
                (TokenTree::Group(group), _) => {
                    self.copy(start..start + 1);
                    self.walk(group.stream());
                    self.copy(end - 1..end);
                }
                (TokenTree::Literal(_), [.., b'"' | b'\'' | b'#']) => self.mask(start..end),
                _ => self.copy(start..end),
            }
            rest = after;
        }
    }

    fn copy(&mut self, range: Range<usize>) {
        self.code[range.clone()].copy_from_slice(self.text[range].as_bytes());
    }

    fn mask(&mut self, range: Range<usize>) {
        for byte in self.code[range].iter_mut().filter(|byte| **byte != b'\n') {
            *byte = b'_';
        }
    }
}

/// Returns the tokens after `#[cfg(test)] mod name { .. }`, if `tokens` start with that.
fn after_test_module(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    use TokenTree::{Group, Ident, Punct};
    let [
        Punct(hash),
        Group(attribute),
        Ident(keyword),
        Ident(_),
        Group(body),
        rest @ ..,
    ] = tokens
    else {
        return None;
    };
    let is_test_module = hash.as_char() == '#'
        && keyword == "mod"
        && body.delimiter() == Delimiter::Brace
        && attribute.to_string().replace(' ', "") == "[cfg(test)]";
    is_test_module.then_some(rest)
}

/// Returns the offset just after the brace that closes the one at `open`.
pub(crate) fn block_end(code: &str, open: usize) -> usize {
    let mut depth = 0_usize;
    for (at, c) in code[open..].char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth <= 1 => return open + at + 1,
            '}' => depth -= 1,
            _ => {}
        }
    }
    code.len()
}

pub(crate) fn word(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

pub(crate) fn is_start_of_word(code: &str, at: usize) -> bool {
    !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_')
}

pub(crate) fn line_at(text: &str, at: usize) -> String {
    let start = text[..at].rfind('\n').map_or(0, |newline| newline + 1);
    let end = text[at..]
        .find('\n')
        .map_or(text.len(), |newline| at + newline);
    format!(
        "line {}: {}",
        text[..at].matches('\n').count() + 1,
        text[start..end].trim()
    )
}

/// Fails with every violation that `rule` finds in the files of `folder`.
pub(crate) fn each(folder: &str, extension: &str, rule: impl Fn(&str, &str) -> Vec<String>) {
    let files = files(folder, extension);
    assert!(!files.is_empty(), "no {extension} files in {folder}");
    let violations: Vec<_> = files
        .iter()
        .flat_map(|(path, text)| {
            let of_file = rule(path, text).into_iter();
            of_file.map(move |violation| format!("{path}: {violation}"))
        })
        .collect();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

/// Returns the relative path and the text of each matching file under `folder`.
pub(crate) fn files(folder: &str, extension: &str) -> Vec<(String, String)> {
    let root = repository().join(folder);
    let (mut folders, mut files) = (vec![root.clone()], vec![]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && name != "target" && !name.starts_with('.') {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                let short = path
                    .strip_prefix(&root)
                    .unwrap()
                    .to_string_lossy()
                    .into_owned();
                files.push((short, fs::read_to_string(&path).unwrap()));
            }
        }
    }
    files.sort();
    files
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap()
}

pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_owned()
}
