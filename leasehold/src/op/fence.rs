//! Fencing token counters, and the in-memory specification of the scripts' `fencing_token`.

use super::check::{Expected, integer, parse_token};
use super::keyspace::Value;
use super::{Args, KeyList, Keyspace, Operation, Script, scripts};
use crate::error::Result;
use crate::model::{Expiry, Name, Now, Token, Ttl};

/// The clock floor rises by at least this much per millisecond.
const TOKENS_PER_MS: u64 = 1_000;

/// Stands for [`Expiry::IfNew`] in a script's arguments.
const DEFAULT_TTL_ARG: &str = "idle";

/// The key of a lock's fencing token counter, and when it expires.
#[derive(Clone, Debug)]
pub(crate) struct TokenKey {
    key: String,
    expiry: Expiry,
}

impl TokenKey {
    pub(crate) fn new(lock: &Name, expiry: Expiry) -> Self {
        let key = lock.token_key();
        Self { key, expiry }
    }

    pub(super) fn as_str(&self) -> &str {
        &self.key
    }

    pub(super) fn expires(&self) -> bool {
        self.expiry != Expiry::Never
    }

    /// Writes the TTL as a script's last argument, which is absent if the counter does not expire.
    pub(super) fn ttl_arg(&self, out: &mut Args<'_>) {
        match self.expiry {
            Expiry::Never => {}
            Expiry::IfNew => _ = out.text(DEFAULT_TTL_ARG),
            Expiry::After(ttl) => _ = out.number(ttl.as_millis()),
        }
    }

    /// Returns the TTL that the next write gives the counter.
    fn ttl(&self, state: &Keyspace, now: Now) -> Option<Ttl> {
        match self.expiry {
            Expiry::Never => None,
            Expiry::IfNew => (state.pttl(&self.key, now.mono_ms) != -1).then_some(Ttl::IDLE),
            Expiry::After(ttl) => Some(ttl),
        }
    }

    /// Stores `token`. The TTL starts when the clock passes the token, so that the clock floor can
    /// replace an expired counter.
    fn write(&self, state: &mut Keyspace, token: u64, keep_ttl: bool, now: Now) {
        let ttl = self.ttl(state, now);
        if keep_ttl || ttl.is_some() {
            state.replace(&self.key, Value::String(token.to_string()));
        } else {
            state.set_string(&self.key, &token.to_string());
        }
        if let Some(ttl) = ttl {
            let ahead_ms = token
                .saturating_sub(clock_floor(now))
                .div_ceil(TOKENS_PER_MS);
            state.extend_ttl(&self.key, ttl.as_millis() + ahead_ms, now.mono_ms);
        }
    }
}

/// Returns the current token if the hold `is_held` already, and mints one otherwise.
pub(crate) fn token(
    state: &mut Keyspace,
    counter: Option<&TokenKey>,
    is_held: bool,
    now: Now,
) -> Result<Option<Token>> {
    let Some(counter) = counter else {
        return Ok(None);
    };
    let key = counter.as_str();
    let damaged = || Expected::Token.at(key);
    let last = state.text(key).map_err(|_| damaged())?;
    // If the hold's counter has expired, the local store substitutes its token floor, which has no
    // TTL and may be lower than earlier tokens.
    let is_current =
        is_held && (counter.ttl(state, now).is_none() || state.pttl(key, now.mono_ms) != -1);
    if let (true, Some(text)) = (is_current, last) {
        return parse_token(text).map(Some).ok_or_else(damaged);
    }
    let last = last.map_or(Some(0), integer);
    let next = last.and_then(|last| last.checked_add(1));
    let next = u64::try_from(next.ok_or_else(damaged)?).unwrap_or(0);
    // The clock keeps tokens increasing after the store has lost the counter.
    let minted = next.max(clock_floor(now));
    // `INCR` keeps a TTL.
    counter.write(state, minted, minted == next, now);
    Ok(Some(Token::new(minted)))
}

/// Returns the lowest token that can be minted at `now`.
pub(crate) fn clock_floor(now: Now) -> u64 {
    ((now.epoch_us / 1_000_000) << 20) + now.epoch_us % 1_000_000
}

/// Raises a counter to a token that another server issued. Replies whether it was lower.
#[derive(Clone, Debug)]
pub(crate) struct Raise {
    pub(crate) counter: TokenKey,
    pub(crate) token: Token,
}

impl Operation for Raise {
    const SCRIPT: Script = scripts::TOKEN_RAISE;
    type Reply = bool;

    fn keys(&self) -> KeyList<'_> {
        KeyList::from_slice(&[self.counter.as_str()])
    }

    fn args(&self, out: &mut Args<'_>) {
        out.number(self.token.get());
        self.counter.ttl_arg(out);
    }

    fn apply(&self, state: &mut Keyspace, now: Now) -> Result<bool> {
        let (key, token) = (self.counter.as_str(), self.token.get());
        let stored = state.parsed(key, integer, Expected::Token);
        let stored = stored.map_err(|_| Expected::Token.at(key))?;
        let is_lower = stored.is_none_or(|stored| i128::from(stored) < i128::from(token));
        if is_lower {
            self.counter.write(state, token, false, now);
        }
        Ok(is_lower)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    fn counter(ttl: Option<Ttl>) -> TokenKey {
        let key = "token".to_owned();
        TokenKey {
            key,
            expiry: ttl.map_or(Expiry::Never, Expiry::After),
        }
    }

    fn mint(state: &mut Keyspace, epoch_us: u64) -> u64 {
        let now = Now {
            mono_ms: 0,
            epoch_ms: epoch_us / 1_000,
            epoch_us,
        };
        token(state, Some(&counter(None)), false, now)
            .unwrap()
            .unwrap()
            .get()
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
    fn the_clock_has_passed_a_token_one_ttl_before_its_counter_expires() {
        let counter = counter(Some(Ttl::DEFAULT));
        let at = |mono_ms, epoch_us| Now {
            mono_ms,
            epoch_ms: epoch_us / 1_000,
            epoch_us,
        };
        for start in [5 * SECOND, 5 * SECOND + 7, 6 * SECOND - 1] {
            for ahead in [0, 1, 999, 1_001, 999_999, 1 << 20, 1 << 40] {
                let (mut state, now) = (Keyspace::default(), at(0, start));
                let token = clock_floor(now) + ahead;
                counter.write(&mut state, token, false, now);
                let extra_ms = state.pttl("token", 0).unsigned_abs() - Ttl::DEFAULT.as_millis();
                let floor = clock_floor(at(extra_ms, start + extra_ms * 1_000));
                assert!(floor >= token, "{ahead} ahead at {start}");
            }
        }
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
        assert!(token(&mut state, Some(&counter(None)), false, now).is_err());
    }
}
