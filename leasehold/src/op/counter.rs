//! Counters as Redisson keeps them: a number under the name, in decimal.
//!
//! They are sent once: what a request without an answer came to is not known.

use super::check::{self, Expected, overflow};
use super::count::{at, text, whole};
use super::join::joined;
use super::keyspace::Value;
use super::{Args, Keyspace, Operation, Raw, Script};
use crate::error::{Error, Result};
use crate::model::{Name, Now};

pub(crate) const ADD: Script = Script {
    name: "counter_add",
    text: joined!(
        check::DAMAGED,
        check::BLAME,
        include_str!("lua/counter_add.lua")
    ),
};
pub(crate) const ADD_FLOAT: Script = Script {
    name: "float_add",
    text: joined!(
        check::DAMAGED,
        check::FLOAT,
        include_str!("lua/float_add.lua")
    ),
};
pub(crate) const REPLACE: Script = Script {
    name: "counter_replace",
    text: joined!(
        check::DAMAGED,
        check::INTEGER,
        check::FLOAT,
        include_str!("lua/counter_replace.lua")
    ),
};

/// The longest valid float, in bytes.
const MAX_FLOAT_LEN: usize = 1024;

/// Returns the validated number at `key`, as it is written there.
pub(super) fn stored_number(state: &Keyspace, key: &str, is_float: bool) -> Result<Option<String>> {
    if is_float {
        let parse = |text: &str| float(text).is_ok().then(|| text.to_owned());
        return state.parsed(key, parse, Expected::Float);
    }
    Ok(at(state, key)?.map(|number| number.to_string()))
}

/// Reads a whole number; none counts as 0.
pub(crate) fn read_whole(text: Option<String>) -> Result<i64> {
    text.map_or(Ok(0), |text| whole(&text))
}

/// Reads a number with a fraction; none counts as 0. Redisson may write an exponent.
pub(crate) fn read_float(text: Option<String>) -> Result<f64> {
    text.map_or(Ok(0.0), |text| float(&text))
}

fn float(text: &str) -> Result<f64> {
    let form = |c: char| c.is_ascii_digit() || ".eE+-".contains(c);
    let begins = text
        .trim_start_matches('-')
        .starts_with(|c: char| c.is_ascii_digit());
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|_| text.len() <= MAX_FLOAT_LEN);
    let number = number.filter(|number| number.is_finite() && begins && text.chars().all(form));
    number.ok_or_else(|| Error::protocol("a script returned an invalid number"))
}

/// A number as others read it: without an exponent, in as many digits as it needs.
pub(crate) fn write_float(number: f64) -> String {
    let reads_back = |text: &String| text.parse() == Ok(number);
    let mut texts = (1..99).map(|digits| format!("{number:.digits$}"));
    let text = texts.find(reads_back);
    text.unwrap_or_else(|| format!("{number:.99}"))
}

/// Adds to a whole number.
#[derive(Clone, Debug)]
pub(crate) struct Add {
    pub(crate) name: Name,
    pub(crate) number: i64,
}

impl Operation for Add {
    const SCRIPT: Script = ADD;
    /// The number before, if there was one.
    type Reply = Option<String>;
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.number.to_string());
    }

    fn parse(raw: Raw) -> Result<Option<String>> {
        text(raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Option<String>> {
        let key = self.name.as_str();
        let have = at(state, key)?;
        let sum = have.unwrap_or(0).checked_add(self.number);
        let sum = sum.ok_or_else(|| overflow(key))?;
        state.change(key, Value::Text(sum.to_string()));
        Ok(have.map(|have| have.to_string()))
    }
}

/// Adds to a number with a fraction.
#[derive(Clone, Debug)]
pub(crate) struct AddFloat {
    pub(crate) name: Name,
    pub(crate) number: f64,
}

impl Operation for AddFloat {
    const SCRIPT: Script = ADD_FLOAT;
    /// The number before, if there was one.
    type Reply = Option<String>;
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(write_float(self.number));
    }

    fn parse(raw: Raw) -> Result<Option<String>> {
        text(raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Option<String>> {
        let key = self.name.as_str();
        let have = stored_number(state, key, true)?;
        let sum = read_float(have.clone())? + self.number;
        if !sum.is_finite() {
            return Err(overflow(key));
        }
        state.change(key, Value::Text(write_float(sum)));
        Ok(have)
    }
}

/// Puts another number in the place of one that lies between two others, or deletes it.
#[derive(Clone, Debug)]
pub(crate) struct Replace {
    pub(crate) name: Name,
    /// The new one, if the old one is not deleted.
    pub(crate) number: Option<String>,
    pub(crate) least: String,
    pub(crate) greatest: String,
    /// Numbers with a fraction.
    pub(crate) float: bool,
}

impl Replace {
    fn fits(&self, have: Option<String>) -> Result<bool> {
        let (least, greatest) = (Some(self.least.clone()), Some(self.greatest.clone()));
        if self.float {
            let range = read_float(least)?..=read_float(greatest)?;
            return Ok(range.contains(&read_float(have)?));
        }
        let range = read_whole(least)?..=read_whole(greatest)?;
        Ok(range.contains(&read_whole(have)?))
    }
}

impl Operation for Replace {
    const SCRIPT: Script = REPLACE;
    /// The number before, if there was one.
    type Reply = Option<String>;
    const IDEMPOTENT: bool = false;

    fn keys(&self) -> Vec<&str> {
        vec![self.name.as_str()]
    }

    fn args(&self, out: &mut Args<'_>) {
        out.text(self.number.as_deref().unwrap_or_default());
        out.text(&self.least).text(&self.greatest);
        out.number((!self.float).into());
    }

    fn parse(raw: Raw) -> Result<Option<String>> {
        text(raw)
    }

    fn apply(&self, state: &mut Keyspace, _now: Now) -> Result<Option<String>> {
        let key = self.name.as_str();
        let have = stored_number(state, key, self.float)?;
        if self.fits(have.clone())? {
            match &self.number {
                Some(number) => state.put_text(key, number),
                None => drop(state.remove(key)),
            }
        }
        Ok(have)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_are_written_as_people_and_java_read_them() {
        for (number, text) in [
            (1.0, "1.0"),
            (-2.5, "-2.5"),
            (0.1 + 0.2, "0.30000000000000004"),
            (1e10, "10000000000.0"),
            (1e-7, "0.0000001"),
        ] {
            assert_eq!(write_float(number), text);
            assert_eq!(read_float(Some(text.to_owned())).unwrap(), number);
        }
        assert_eq!(float("1.0E10").unwrap(), 1e10);
        for bad in ["", "inf", "nan", "+1", ".5", "0x10", "1e999", " 1", "--1"] {
            assert!(float(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn whole_numbers_are_read_as_servers_write_them() {
        assert_eq!(whole("-9223372036854775808").unwrap(), i64::MIN);
        for bad in ["", "007", "-0", "+1", " 7", "1.5", "9223372036854775808"] {
            assert!(whole(bad).is_err(), "{bad:?}");
        }
    }
}
