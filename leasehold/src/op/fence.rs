//! Fencing tokens: the in-memory specification of `fencing_token.lua`.

use super::check::{Expected, integer};
use super::reply::unexpected;
use super::{Keyspace, Raw};
use crate::error::Result;
use crate::model::{Now, Token};
use crate::planted::{Fault, planted};

/// Parses the token in a reply, which is nil for an acquire without fencing.
pub(crate) fn parse(raw: &Raw) -> Result<Option<Token>> {
    match raw {
        Raw::Nil => Ok(None),
        other => parse_token(&other.text()?)
            .map(Some)
            .ok_or_else(|| unexpected(other)),
    }
}

/// Returns the current token if the hold `is_held` already, and mints one otherwise.
pub(crate) fn token(
    state: &mut Keyspace,
    key: Option<&str>,
    is_held: bool,
    now: Now,
) -> Result<Option<Token>> {
    let Some(key) = key else { return Ok(None) };
    let damaged = || Expected::Token.at(key);
    let last = state.text(key).map_err(|_| damaged())?;
    if let (true, Some(text)) = (is_held, last) {
        return parse_token(text).map(Some).ok_or_else(damaged);
    }
    let last = last.map_or(Some(0), integer);
    let next = last.and_then(|last| last.checked_add(1));
    let next = next.ok_or_else(damaged)?;
    // The clock keeps tokens increasing after the store has lost the counter.
    let floor = ((now.epoch_us / 1_000_000) << 20) + now.epoch_us % 1_000_000;
    let floor = if planted(Fault::TokensBeginAnew) {
        0
    } else {
        floor
    };
    let minted = u64::try_from(next).unwrap_or(0).max(floor);
    if !planted(Fault::TokenIsNotKept) {
        state.set_string(key, &minted.to_string());
    }
    Ok(Some(Token::new(minted)))
}

fn parse_token(text: &str) -> Option<Token> {
    u64::try_from(integer(text)?).ok().map(Token::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Option<&str> = Some("token");
    const SECOND: u64 = 1_000_000;

    fn mint(state: &mut Keyspace, epoch_us: u64) -> u64 {
        let now = Now {
            mono_ms: 0,
            epoch_ms: epoch_us / 1_000,
            epoch_us,
        };
        token(state, KEY, false, now).unwrap().unwrap().get()
    }

    #[test]
    fn tokens_always_increase_and_never_fall_below_the_clock() {
        let mut state = Keyspace::default();
        let first = mint(&mut state, 5 * SECOND + 7);
        assert_eq!(first, (5 << 20) + 7);
        assert_eq!(mint(&mut state, 5 * SECOND + 7), first + 1);
        assert_eq!(mint(&mut state, 4 * SECOND), first + 2);
        assert_eq!(mint(&mut state, 6 * SECOND), 6 << 20);
        assert!(mint(&mut Keyspace::default(), 6 * SECOND + 1) > 6 << 20);
    }

    #[test]
    fn minting_fails_at_the_largest_integer() {
        let mut state = Keyspace::default();
        state.set_string("token", &(i64::MAX - 1).to_string());
        assert_eq!(mint(&mut state, 0), i64::MAX.unsigned_abs());
        let now = Now {
            mono_ms: 0,
            epoch_ms: 0,
            epoch_us: 0,
        };
        assert!(token(&mut state, KEY, false, now).is_err());
    }
}
