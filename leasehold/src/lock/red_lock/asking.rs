//! Sends acquire requests to the servers of a `RedLock` concurrently and collects the replies.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::node::{Asked, Heard, Node, Reply};
use crate::engine::Patience;
use crate::engine::ballot::Count;
use crate::engine::bid::{Bid, Word};

/// Who was asked for the lock and has not answered. Dropped, it leaves nothing at the servers.
pub(super) struct Questions {
    /// Dropped first: then no bid leaves any more of which its end does not know.
    words: Count<Word>,
    bids: Vec<(Arc<Node>, Bid)>,
    asked: FuturesUnordered<Asked>,
}

impl Questions {
    /// Has room for so many.
    pub(super) fn new(size: usize) -> Self {
        Self {
            words: Count::new(size),
            bids: Vec::with_capacity(size),
            asked: FuturesUnordered::new(),
        }
    }

    /// Asks one more whether it gives the lock now.
    pub(super) fn ask(&mut self, node: &Arc<Node>) {
        match node.bid(self.words.ballot()) {
            Some(bid) => self.bids.push((Arc::clone(node), bid)),
            None => self.asked.push(node.ask(Patience::Once)),
        }
    }

    /// Lets [`next`](Self::next) sleep until so many have answered, since fewer decide nothing.
    pub(super) fn expect(&mut self, enough: usize) {
        let enough = enough.saturating_sub(self.asked.len());
        self.words.expect(enough);
    }

    /// Whether somebody was asked without an errand, so that only a task hears the answer.
    pub(super) fn need_task(&self) -> bool {
        !self.asked.is_empty()
    }

    /// The numbers of those who have not answered.
    pub(super) fn numbers(&self) -> impl Iterator<Item = usize> {
        let bids = self.bids.iter().map(|(node, _)| node.number);
        bids.chain(self.asked.iter().map(|asked| asked.number))
    }

    /// The next answer; none when all have answered. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Reply> {
        poll_fn(|context| {
            if let Some(reply) = self.ready(context.waker()) {
                return Poll::Ready(Some(reply));
            }
            match self.asked.poll_next_unpin(context) {
                Poll::Ready(None) if !self.bids.is_empty() => Poll::Pending,
                reply => reply,
            }
        })
        .await
    }

    /// An answer that came by errand and is there already. If there is none, `waker` hears of the
    /// next one. Needs no runtime.
    pub(super) fn ready(&mut self, waker: &Waker) -> Option<Reply> {
        while !self.bids.is_empty()
            && let Poll::Ready(word) = self.words.poll(waker)
        {
            match self.hear(word) {
                Some(Heard::Reply(reply)) => return Some(reply),
                Some(Heard::Asked(asked)) => self.asked.push(asked),
                None => {}
            }
        }
        None
    }

    fn hear(&mut self, word: Word) -> Option<Heard> {
        let is_of = |(node, _): &(Arc<Node>, _)| node.number == word.number;
        let of = self.bids.iter().position(is_of)?;
        let (node, bid) = self.bids.swap_remove(of);
        Some(node.hear(bid, word))
    }
}
