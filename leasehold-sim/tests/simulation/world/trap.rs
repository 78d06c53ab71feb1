//! Finds a chosen request in a client's writes, so that its connection can stall exactly there.

use super::link::Scope;

/// How much of a request reaches the server. The client receives no reply in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Point {
    BeforeExecution,
    HalfSent,
    AfterExecution,
}

impl Point {
    pub(crate) const ALL: [Self; 3] = [Self::BeforeExecution, Self::HalfSent, Self::AfterExecution];
}

#[derive(Clone, Debug)]
pub(crate) struct Trap {
    pub(super) scope: Scope,
    words: Vec<String>,
    point: Point,
    /// The number of matching commands that still pass.
    pub(crate) skip: usize,
}

impl Trap {
    /// Matches a command that has one of `words` as its name or as an argument. Without any
    /// words, matches every command.
    pub(crate) fn new(scope: Scope, words: Vec<String>, point: Point) -> Self {
        Self {
            scope,
            words,
            point,
            skip: 0,
        }
    }

    /// Returns how many bytes of `write` reach the server, if it has the request.
    pub(super) fn find(&mut self, write: &[u8]) -> Option<usize> {
        let mut parser = redis::Parser::new();
        let mut unread = write;
        let mut start = 0;
        // A client writes only whole commands.
        while start < write.len() {
            let command = parser.parse_value(&mut unread).unwrap();
            let words: Vec<Vec<u8>> = redis::from_redis_value(command).unwrap();
            let length = redis::Cmd::new().arg(&words).get_packed_command().len();
            if self.words.is_empty()
                || self
                    .words
                    .iter()
                    .any(|word| words.contains(&word.clone().into_bytes()))
            {
                if self.skip == 0 {
                    return Some(match self.point {
                        Point::BeforeExecution => start,
                        Point::HalfSent => start + length / 2,
                        Point::AfterExecution => start + length,
                    });
                }
                self.skip -= 1;
            }
            start += length;
        }
        None
    }
}
