//! Escapes outside text for use in a lock name.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The bytes to encode. This set is part of the key format and must not change.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// The result for the empty text. In every other result, two hex digits follow each `%`.
const EMPTY: &str = "%";

/// Escapes outside text, such as a request path or a user ID, for use in a lock name.
///
/// ASCII letters, digits, `-`, `_` and `.` stay unchanged. Every other byte of the UTF-8 text
/// becomes `%` and two upper-case hex digits, and the empty text becomes `%`. This format will not
/// change, so clients in other languages can reproduce it.
///
/// Different texts give different results. A result is never empty and has no brace, colon or
/// wildcard. It therefore cannot make a name invalid, and cannot open or close a hash tag. In a
/// [`list`](crate::Client::list) pattern, it matches only itself.
///
/// The function does not normalize case or Unicode, and does not limit the length: a result can
/// have three times as many bytes as the text.
///
/// # Building a name
///
/// Leasehold stores [side keys](crate::manual::choosing#names) beside a lock. No text can turn a
/// name into a side key of another lock if you follow these rules:
///
/// 1. Start the name, or the client's [prefix](crate::ClientBuilder::prefix), with fixed text such
///    as `lock:`. It must not start with `leasehold` or `redisson`.
/// 2. Escape each text separately, and put a `:` between any two.
/// 3. If the name or the prefix has a hash tag, put `=` before any escaped text that follows the
///    last `:`, or put braces around it.
///
/// | Name, including the prefix | Safe for every text |
/// |---|---|
/// | `lock:upload:TEXT`, `lock:TEXT:TEXT` | Yes: there is no hash tag |
/// | `lock:upload:{TEXT}` | Yes: the text is the hash tag |
/// | `{app}:upload:id=TEXT` | Yes, with or without a hash tag |
/// | `{app}:upload:TEXT` | **No:** the text `timeout` gives a key of `{app}:upload` |
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::{Client, escape_name};
///
/// let (tenant, path) = (escape_name("a*"), escape_name("/{draft} 1.txt"));
/// let name = format!("lock:{tenant}:{path}");
/// assert_eq!(name, "lock:a%2A:%2F%7Bdraft%7D%201.txt");
///
/// let client = Client::memory();
/// let guard = client.mutex(&name).lock().await?;
/// let other = client.mutex("lock:acme:index.html").lock().await?;
/// assert_eq!(client.list(&format!("lock:{tenant}:*")).await?.len(), 1);
/// # drop((guard, other));
/// # Ok(())
/// # }
/// ```
#[doc(alias = "percent_encode", alias = "sanitize")]
#[must_use]
pub fn escape_name(text: &str) -> String {
    if text.is_empty() {
        return EMPTY.to_owned();
    }
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fastrand::Rng;
    use percent_encoding::percent_decode_str;

    use super::*;
    use crate::model::Name;
    use crate::model::side_key::ROLES;

    const HOLD: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:7";

    /// Text that has a meaning in a key, a pattern or an escape sequence, separated by spaces.
    const FRAGMENTS: &str = "{ } {} : % %25 %3A * ? [ \\ = ~ + . a A 7 \0 \n é 🔒 timeout leader \
        leasehold_value tagged_leasehold_value tagged_leasehold_holder tagged_leasehold_runs \
        leasehold_job leasehold_leader leasehold_writers leasehold_clients leasehold_newest \
        redisson_lock_token rwlock_timeout 71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";

    /// Names that follow the documented rules, each with its hash tag. `A` and `B` stand for texts.
    const TEMPLATES: [(&str, &str); 8] = [
        ("lock:A", "lock:A"),
        ("lock:A:B", "lock:A:B"),
        ("lock:A:{B}", "B"),
        ("lock:{A}:id=B", "A"),
        ("lock:{A:B}", "A:B"),
        ("{app}:A:{B}", "app"),
        ("{app}:A:id=B", "app"),
        ("{app}:A:B:lock", "app"),
    ];

    fn seeded() -> Rng {
        let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
        eprintln!("escape_name: SEED={seed}");
        Rng::with_seed(seed)
    }

    fn random_text(rng: &mut Rng) -> String {
        let fragments = Vec::from_iter(FRAGMENTS.split(' '));
        let mut text = String::new();
        for _ in 0..rng.usize(0..4) {
            match rng.u8(0..8) {
                0 => text.push(rng.char(..)),
                1 => text.push(rng.char('\0'..='\x7f')),
                _ => text.push_str(rng.choice(&fragments).unwrap()),
            }
        }
        text
    }

    fn fill(template: &str, [a, b]: &[String; 2]) -> String {
        let replace = |c| match c {
            'A' => escape_name(a),
            'B' => escape_name(b),
            _ => c.to_string(),
        };
        template.chars().map(replace).collect()
    }

    /// Returns the keys that belong to `name`, for one hold ID.
    fn derived_keys(name: &Name) -> Vec<String> {
        let mut keys = Vec::from(ROLES.map(|(_, derive)| derive(name)));
        keys.push(name.idempotency_key(&HOLD.parse().unwrap()));
        keys.push(format!(
            "{}{HOLD}:rwlock_timeout:7",
            name.lease_key_prefix()
        ));
        keys
    }

    /// Returns a name that has `key` as a derived key. Such a name is a part of `key`, and a colon,
    /// a brace or the end of `key` is on each side of it.
    fn owner_of(key: &str) -> Option<Name> {
        let delimiters = || key.match_indices([':', '{', '}']).map(|(at, _)| at);
        let starts = delimiters().map(|at| at + 1).chain([0]);
        let ends = || delimiters().chain([key.len()]);
        let parts = starts.flat_map(|start| ends().filter_map(move |end| key.get(start..end)));
        let mut names = parts.filter_map(|part| Name::new(part).ok());
        names.find(|name| derived_keys(name).iter().any(|derived| derived == key))
    }

    #[test]
    fn the_text_can_be_recovered_from_a_result_without_special_characters() {
        let mut rng = seeded();
        for _ in 0..10_000 {
            let text = random_text(&mut rng);
            let escaped = escape_name(&text);
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.%".contains(c);
            assert!(escaped.chars().all(is_plain), "{escaped:?}");
            assert!(Name::new(&escaped).is_ok(), "{escaped:?}");
            let decoded = match escaped.as_str() {
                "%" => "".into(),
                _ => percent_decode_str(&escaped).decode_utf8().unwrap(),
            };
            assert_eq!(decoded, text);
        }
    }

    #[test]
    fn a_name_that_follows_the_rules_is_valid_unique_and_no_key_of_another_name() {
        let mut rng = seeded();
        for (template, tag) in TEMPLATES {
            let mut seen = BTreeMap::new();
            for _ in 0..1_000 {
                let mut texts = [random_text(&mut rng), random_text(&mut rng)];
                if !template.contains('B') {
                    texts[1].clear();
                }
                let key = fill(template, &texts);
                assert_eq!(Name::new(&key).unwrap().tag(), fill(tag, &texts));
                assert_eq!(owner_of(&key), None, "{key}");
                assert_eq!(seen.entry(key).or_insert_with(|| texts.clone()), &texts);
            }
        }
    }

    #[test]
    fn a_text_alone_at_the_end_of_a_tagged_name_can_give_a_key_of_another_name() {
        for text in ["timeout", "leasehold_job", "tagged_leasehold_value"] {
            let owner = owner_of(&format!("{{app}}:upload:{}", escape_name(text)));
            assert_eq!(owner.unwrap().as_str(), "{app}:upload");
        }
    }

    #[test]
    fn no_derived_key_can_end_like_a_tagged_name_that_follows_the_rules() {
        for name in ["a", "{app}:a"] {
            for key in derived_keys(&Name::new(name).unwrap()) {
                assert!(owner_of(&key).is_some(), "{key}");
                let has_reserved_start =
                    key.starts_with("leasehold") || key.starts_with("redisson");
                let (_, last) = key.rsplit_once(':').unwrap();
                assert!(key.contains('{'), "{key}");
                assert!(has_reserved_start || !last.contains(['=', '}']), "{key}");
            }
        }
    }
}
