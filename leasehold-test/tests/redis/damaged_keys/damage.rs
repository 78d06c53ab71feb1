//! Key formats, and the ways in which the tests damage a key.

use leasehold_test::Random;

/// A Redis command as binary arguments.
pub(super) type Command = Vec<Vec<u8>>;

pub(super) fn command(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

/// What a key is meant to store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Holds,
    Record,
    Integer,
    Float,
    PermitCount,
    Token,
    /// The stored result of an idempotent request.
    Result,
    AnyString,
    Queue,
    Deadlines,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    Invalid,
    /// Some requests accept the value and others reject it.
    Depends,
}

impl Format {
    /// The command that creates a key of this format.
    pub(super) fn verb(self) -> &'static str {
        match self {
            Self::Holds | Self::Record => "HSET",
            Self::Queue => "RPUSH",
            Self::Deadlines => "ZADD",
            _ => "SET",
        }
    }

    /// Classifies a string, hash value, list entry or score.
    fn validity(self, value: &[u8]) -> Validity {
        let text = String::from_utf8_lossy(value);
        let integer = text.parse::<i64>().ok().filter(|n| n.to_string() == text);
        let valid = match (self, integer) {
            (Self::Integer, Some(i64::MIN | i64::MAX))
            | (Self::Token, Some(..0 | i64::MAX))
            | (Self::Result, Some(_))
            | (Self::AnyString, _) => return Validity::Depends,
            (Self::Result, _) if text.is_empty() => return Validity::Depends,
            (Self::Holds, Some(count)) => (1..1 << 31).contains(&count),
            (Self::PermitCount, Some(count)) => count.unsigned_abs() < 1 << 53,
            (Self::Float, _) => {
                let unsigned = text.trim_start_matches('-');
                unsigned.starts_with(|c: char| c.is_ascii_digit())
                    && text.len() <= 1024
                    && text.parse().is_ok_and(f64::is_finite)
            }
            (Self::Record | Self::Queue | Self::Deadlines, _) => true,
            _ => integer.is_some(),
        };
        if valid {
            Validity::Valid
        } else {
            Validity::Invalid
        }
    }
}

const VALUES: &str = "|0|-0|-1|01|+1| 1|1 |1.0|1.5|1e0|1.0E10|1e999|0x1|inf|nan|READ|1\0|\
    2147483647|2147483648|9007199254740992|9223372036854775807|9223372036854775808|\
    -9223372036854775808|-9223372036854775809";
const SCORES: &str = "inf|-inf|1.7e308|-1.7e308|-1|0.5|4102444800000.5|922337203685477|\
    9223372036854775807|-9223372036854775808";
const TYPES: [(&str, &str); 6] = [
    ("SET", "junk"),
    ("HSET", "junk junk"),
    ("RPUSH", "junk"),
    ("ZADD", "1 junk"),
    ("SADD", "junk"),
    ("XADD", "1-1 junk junk"),
];

/// A store in which one key is damaged.
pub(super) struct Damage {
    pub(super) setup: Vec<Command>,
    pub(super) key: &'static str,
    /// A script that reads this value has seen the damage.
    pub(super) value: Vec<u8>,
    pub(super) validity: Validity,
}

impl Damage {
    /// Returns the hash field that has the damaged name or value.
    pub(super) fn field(&self) -> Option<&[u8]> {
        let write = &self.setup[self.setup.len() - 2];
        let pair = write[2..]
            .chunks(2)
            .find(|pair| pair.contains(&self.value))?;
        (write[0] == b"HSET").then_some(&pair[0][..])
    }
}

fn values(format: Format, random: &mut Random) -> Vec<Vec<u8>> {
    let mut values = vec![b"\xff\xfe".to_vec(), vec![b'9'; 20_000]];
    match format {
        Format::Deadlines => return SCORES.split('|').map(Vec::from).collect(),
        Format::Queue | Format::AnyString | Format::Record => values.push(vec![]),
        _ => values.extend(VALUES.split('|').map(Vec::from)),
    }
    for _ in 0..2 {
        let length = random.between(2, 6);
        values.push(
            (0..length)
                .map(|_| *random.one_of(b"001199-+.ex \0"))
                .collect(),
        );
    }
    values
}

/// Returns every damaged variant of `key` in the store that `healthy` creates.
pub(super) fn variants(
    healthy: &[Command],
    (key, format): (&'static str, Format),
    random: &mut Random,
) -> Vec<Damage> {
    let (own, others): (Vec<_>, Vec<_>) = healthy
        .iter()
        .cloned()
        .partition(|write| write[1] == key.as_bytes());
    let mut variants = vec![];
    let mut add = |write: Command, ttl: u64, value: &[u8], validity| {
        let expire = command(&format!("PEXPIRE {key} {ttl}"));
        let (setup, value) = ([&others[..], &[write, expire]].concat(), value.to_vec());
        variants.push(Damage {
            setup,
            key,
            value,
            validity,
        });
    };
    for (verb, args) in TYPES {
        if verb != format.verb() || format == Format::Holds {
            let write = command(&format!("{verb} {key} {args}"));
            add(write, 600_000, b"junk", Validity::Invalid);
        }
    }
    let Some(write) = own.first() else {
        return variants;
    };
    add(write.clone(), 1 << 62, b"junk", Validity::Valid);
    if format == Format::Holds {
        for field in ["junk", "71b96ce82-746-4f0c-9d6e-0d7c1f3a5b11:1"] {
            let extended = [write.clone(), command(&format!("{field} 1"))].concat();
            add(extended, 600_000, field.as_bytes(), Validity::Invalid);
            let mut renamed = write.clone();
            renamed[write.len() - 2] = field.into();
            add(renamed, 600_000, field.as_bytes(), Validity::Invalid);
        }
    }
    let first = if format.verb() == "HSET" { 3 } else { 2 };
    for index in (first..write.len()).step_by(2) {
        for value in values(format, random) {
            let validity = match &write[index - 1][..] {
                b"mode" => Validity::Invalid,
                _ => format.validity(&value),
            };
            let mut write = write.clone();
            write[index].clone_from(&value);
            add(write, 600_000, &value, validity);
        }
    }
    variants
}
