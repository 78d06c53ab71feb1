//! Parses the document into sections and code blocks.

use std::cell::Cell;

const DOCUMENT: &str = include_str!("../../../../docs/protocol.md");

/// A fenced code block.
struct Block {
    /// The info string of the opening fence.
    language: &'static str,
    text: String,
    was_run: Cell<bool>,
}

impl Block {
    /// Returns the first line without its comment marker.
    fn title(&self) -> &str {
        let first = self.text.lines().next().unwrap_or_default();
        first.trim_start_matches(['-', '#', ' '])
    }

    fn run(&self) -> &str {
        self.was_run.set(true);
        &self.text
    }
}

pub(crate) struct Section {
    heading: &'static str,
    blocks: Vec<Block>,
}

fn sections() -> Vec<Section> {
    let mut sections = vec![];
    let mut block: Option<Block> = None;
    for line in DOCUMENT.lines() {
        match (line.strip_prefix("```"), &mut block) {
            (Some(language), None) => {
                let (text, was_run) = (String::new(), Cell::new(false));
                block = Some(Block {
                    language,
                    text,
                    was_run,
                });
            }
            (Some(_), Some(_)) => {
                let section: Option<&mut Section> = sections.last_mut();
                section.unwrap().blocks.extend(block.take());
            }
            (None, Some(block)) => block.text.extend([line, "\n"]),
            (None, None) => {
                let heading = line.strip_prefix("## ");
                let blocks = vec![];
                sections.extend(heading.map(|heading| Section { heading, blocks }));
            }
        }
    }
    assert!(block.is_none(), "the last block is not closed");
    sections
}

pub(crate) fn sections_with_blocks() -> Vec<&'static str> {
    let mut sections = sections();
    sections.retain(|section| !section.blocks.is_empty());
    sections.iter().map(|section| section.heading).collect()
}

impl Section {
    pub(crate) fn find(heading: &str) -> Self {
        let section = sections()
            .into_iter()
            .find(|section| section.heading == heading);
        section.unwrap_or_else(|| panic!("the document has no section {heading:?}"))
    }

    /// Returns the script whose title starts with `title`.
    pub(crate) fn script(&self, title: &str) -> &str {
        let mut scripts = self.blocks.iter().filter(|it| it.language == "lua");
        let found = scripts.find(|script| script.title().starts_with(title));
        found
            .unwrap_or_else(|| panic!("the document has no script {title:?}"))
            .run()
    }

    /// Returns the next unused `redis-cli` transcript.
    pub(crate) fn example(&self) -> &str {
        let mut examples = self.blocks.iter().filter(|it| it.language == "text");
        examples.find(|it| !it.was_run.get()).unwrap().run()
    }

    /// Returns the titles of the blocks that were not run.
    pub(crate) fn unused_blocks(&self) -> Vec<&str> {
        let left = self.blocks.iter().filter(|block| !block.was_run.get());
        left.map(Block::title).collect()
    }
}
