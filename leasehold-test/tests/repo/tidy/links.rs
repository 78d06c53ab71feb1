//! Checks that the pages read well both as files and in rustdoc.
//!
//! Rustdoc checks the item that a link names, but not the anchor after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use pulldown_cmark::{BrokenLink, Event, LinkType, Options, Parser, Tag, TagEnd};

use super::source::{each, files, read, repository};

const MANUAL: &str = "leasehold/src/manual";
const RUSTDOC_LINKS: &str = "leasehold/src/manual/rustdoc_links.txt";

/// Rustdoc's own page has these IDs, so a heading with such a name gets another anchor there.
const RESERVED_ANCHORS: [&str; 6] = ["fields", "help", "layout", "search", "settings", "variants"];

/// Returns the destination of each link and image, or `[label]` for an undefined reference.
fn destinations(page: &str) -> Vec<String> {
    let undefined = |link: BrokenLink<'_>| {
        // Prose such as `ARGV[1]` or `[OPTIONS]` is not meant as a link.
        let is_prose = link.link_type == LinkType::Shortcut
            && !link.reference.contains(|c: char| c.is_lowercase());
        (!is_prose).then(|| (format!("[{}]", link.reference).into(), "".into()))
    };
    Parser::new_with_broken_link_callback(page, Options::ENABLE_TABLES, Some(undefined))
        .filter_map(|event| match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                Some(dest_url.into_string())
            }
            _ => None,
        })
        .filter(|destination| !destination.contains("://"))
        .collect()
}

/// Returns the anchors that GitHub and rustdoc derive from the headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let (mut anchors, mut heading) = (BTreeSet::new(), String::new());
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                heading.retain(|c| c.is_alphanumeric() || " -_".contains(c));
                anchors.insert(heading.to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }
    anchors
}

/// Returns `true` if a link on the page at `path` leads to an existing file and heading.
fn resolves(path: &Path, destination: &str) -> bool {
    let (file, anchor) = destination.split_once('#').unwrap_or((destination, ""));
    let target = match file {
        "" => path.to_owned(),
        _ => path.with_file_name(file),
    };
    let has_anchor = || fs::read_to_string(&target).is_ok_and(|it| anchors(&it).contains(anchor));
    target.exists() && (anchor.is_empty() || has_anchor())
}

/// Translates a rustdoc link to a page or an example into a path relative to the manual.
fn as_file(destination: &str) -> Option<String> {
    let (item, anchor) = destination.split_at(destination.find('#').unwrap_or(destination.len()));
    let file = match item.split("::").collect::<Vec<_>>()[..] {
        [""] => String::new(),
        ["crate"] => "overview.md".to_owned(),
        ["crate", "manual"] => "README.md".to_owned(),
        ["crate", page @ "blocking"] | ["crate", "manual", page] => format!("{page}.md"),
        ["crate", "manual", "cookbook", example] => format!("../../examples/{example}.rs"),
        _ => return None,
    };
    (!RESERVED_ANCHORS.contains(&anchor.trim_start_matches('#'))).then(|| file + anchor)
}

/// Returns `true` if a manual page's link leads to the same text as a file and in rustdoc.
fn is_same_target(file: &str, rustdoc: &str) -> bool {
    if let Some(page) = as_file(rustdoc) {
        return page == file;
    }
    let Some((_, name)) = rustdoc.rsplit_once("::") else {
        return false;
    };
    let source = fs::read_to_string(repository().join(MANUAL).join(file)).unwrap_or_default();
    let declares = |keyword| {
        let declaration = format!("{keyword} {name}");
        let mut rests = source.split(&declaration).skip(1);
        rests.any(|rest| rest.starts_with([' ', '(', '<']))
    };
    ["struct", "enum", "type", "fn"].into_iter().any(declares)
}

/// Returns the link definitions of a page by label.
fn definitions(page: &str) -> BTreeMap<String, String> {
    let parser = Parser::new(page);
    let all = parser.reference_definitions().iter();
    all.map(|(label, link)| (label.to_owned(), link.dest.to_string()))
        .collect()
}

#[test]
fn every_link_and_anchor_resolves_as_a_file() {
    each(".", "md", |path, page| {
        let mut links = destinations(page);
        links.retain(|link| !resolves(&repository().join(path), link));
        links
    });
}

#[test]
fn every_link_of_the_manual_has_the_same_target_in_rustdoc() {
    let shared = read(RUSTDOC_LINKS);
    each(MANUAL, "md", |_, page| {
        let in_rustdoc = destinations(&format!("{shared}\n{page}"));
        let pairs = destinations(page).into_iter().zip(in_rustdoc);
        pairs
            .filter(|(file, rustdoc)| !is_same_target(file, rustdoc))
            .map(|(file, rustdoc)| format!("{file} is {rustdoc} in rustdoc; see {RUSTDOC_LINKS}"))
            .collect()
    });
}

#[test]
fn every_rustdoc_link_is_used() {
    let mut unused = definitions(&read(RUSTDOC_LINKS));
    for (_, page) in files(MANUAL, "md") {
        let used = definitions(&page);
        unused.retain(|label, _| !used.contains_key(label));
    }
    assert_eq!(unused, BTreeMap::new());
}

#[test]
fn rustdoc_reads_its_links_before_every_page() {
    each("leasehold/src", "rs", |_, source| {
        let previous_lines = [""].into_iter().chain(source.lines());
        let pairs = source.lines().zip(previous_lines);
        pairs
            .filter(|(line, _)| line.contains("doc = include_str!") && line.contains(".md"))
            .filter(|(_, previous)| !previous.contains("rustdoc_links.txt"))
            .map(|(line, _)| line.to_owned())
            .collect()
    });
}

#[test]
fn every_manual_anchor_in_a_doc_comment_exists() {
    let index = repository().join(MANUAL).join("README.md");
    each("leasehold/src", "rs", |_, source| {
        let words = source.split([' ', '\n', '(', ')']);
        words
            .filter(|word| word.contains("manual::") && word.contains('#'))
            .filter(|link| !as_file(link).is_some_and(|file| resolves(&index, &file)))
            .map(str::to_owned)
            .collect()
    });
}

#[test]
fn no_example_has_hidden_lines() {
    each(MANUAL, "md", |_, page| {
        let blocks = page.split("```").skip(1).step_by(2);
        let is_rust = |block: &&str| {
            ["rust", "no_run", "\n"]
                .iter()
                .any(|it| block.starts_with(it))
        };
        let lines = blocks.filter(is_rust).flat_map(str::lines);
        lines
            .filter(|line| line.split_whitespace().next() == Some("#"))
            .map(str::to_owned)
            .collect()
    });
}

#[test]
fn detects_broken_links() {
    let page = "[a](b.md) [c][d] [e][f] [`Gone`] `[h](i)` [j](https://k) ARGV[1]\n\n[d]: l.md#m";
    assert_eq!(destinations(page), ["b.md", "l.md#m", "[f]", "[`Gone`]"]);
    let page = "# Use `a_b`, or C\n```sh\n# comment\n```";
    assert_eq!(anchors(page), ["use-a_b-or-c".to_owned()].into());

    let index = repository().join(MANUAL).join("README.md");
    assert!(resolves(&index, "#manual") && resolves(&index, "fencing.md#sql"));
    for broken in ["#sql", "fencing.md#none", "none.md", "crate::Mutex"] {
        assert!(!resolves(&index, broken), "{broken}");
    }
    assert!(is_same_target("jobs.md#names", "crate::manual::jobs#names"));
    assert!(!is_same_target("jobs.md#names", "crate::manual::jobs"));
    assert!(!is_same_target("jobs.md", "jobs.md"));
    assert!(!is_same_target("../error.rs", "crate::Mutex"));
}
