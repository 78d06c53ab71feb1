//! The libraries that are measured.

use std::time::Duration;

/// A lock library.
#[derive(Debug)]
pub(crate) struct Library {
    /// The identifier in driver requests.
    pub(crate) word: &'static str,
    /// The display name.
    pub(crate) name: &'static str,
    /// The driver's subdirectory, or `None` if this program is the driver.
    pub(crate) folder: Option<&'static str>,
    /// The manifest that pins the version, and the text that precedes the version in it. `None`
    /// for Leasehold, which is built from this source tree and not from a release.
    pinned: Option<(&'static str, &'static str)>,
    /// The text that the library prepends to a lock name to form the key.
    pub(crate) key_prefix: &'static str,
    /// Whether the library's driver can hold locks with automatic renewal, for `keep`.
    pub(crate) renews: bool,
    /// The warm-up time before the first measurement.
    pub(crate) warm_up: Duration,
}

const MAVEN: &str = include_str!("../../../leasehold-test/interop/java/pom.xml");
const GO: &str = include_str!("../../../leasehold-test/interop/go/go.mod");
const PYTHON: &str = include_str!("../../../leasehold-test/interop/python/requirements.txt");
const NODE: &str = include_str!("../../../leasehold-test/interop/node/package.json");
const RUST: &str = include_str!("../../../Cargo.lock");

/// Positions in [`LIBRARIES`]. Only their drivers have a fair lock and a read lock.
pub(crate) const LEASEHOLD: usize = 0;
pub(crate) const REDISSON: usize = 1;

/// The chart highlights the first library.
pub(crate) const LIBRARIES: [Library; 10] = [
    Library {
        word: "leasehold",
        name: "Leasehold",
        folder: None,
        pinned: None,
        key_prefix: "",
        renews: true,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redisson",
        name: "Redisson",
        folder: Some("java"),
        pinned: Some((MAVEN, "<artifactId>redisson</artifactId>\n      <version>")),
        key_prefix: "",
        renews: true,
        warm_up: Duration::from_secs(40),
    },
    Library {
        word: "redsync",
        name: "redsync",
        folder: Some("go"),
        pinned: Some((GO, "redsync/v4 v")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redislock",
        name: "redislock",
        folder: Some("go"),
        pinned: Some((GO, "redislock v")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "rueidislock",
        name: "rueidislock",
        folder: Some("go"),
        pinned: Some((GO, "redis/rueidis v")),
        key_prefix: "rueidislock:0:",
        renews: true,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redis-py",
        name: "redis-py",
        folder: Some("python"),
        pinned: Some((PYTHON, "redis==")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "pottery",
        name: "pottery",
        folder: Some("python"),
        pinned: Some((PYTHON, "pottery==")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redlock",
        name: "node-redlock",
        folder: Some("node"),
        pinned: Some((NODE, "\"redlock\": \"")),
        key_prefix: "",
        renews: true,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "rslock",
        name: "rslock",
        folder: None,
        pinned: Some((RUST, "name = \"rslock\"\nversion = \"")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redissun",
        name: "redissun",
        folder: None,
        pinned: Some((RUST, "name = \"redissun\"\nversion = \"")),
        key_prefix: "",
        renews: false,
        warm_up: Duration::ZERO,
    },
];

/// Leasehold with fencing tokens, which only the throughput tables include.
pub(crate) const FENCED: Library = Library {
    word: "fenced",
    name: "Leasehold with fencing",
    ..LIBRARIES[LEASEHOLD]
};

impl Library {
    pub(crate) fn is_built(&self) -> bool {
        !matches!(self.word, "rslock" | "redissun") || cfg!(feature = "rivals")
    }

    /// Returns the name and version.
    pub(crate) fn title(&self) -> String {
        let Some((text, before)) = self.pinned else {
            return self.name.to_owned();
        };
        let version = text.split_once(before).map_or("", |(_, version)| version);
        let end = version.find(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c));
        format!("{} {}", self.name, &version[..end.unwrap_or(version.len())])
    }
}

#[cfg(test)]
mod tests {
    use super::LIBRARIES;

    #[test]
    fn every_other_library_has_the_version_that_is_pinned() {
        for library in &LIBRARIES[1..] {
            let title = library.title();
            let (_, version) = title.split_once(' ').unwrap();
            assert!(version.starts_with(|c: char| c.is_ascii_digit()), "{title}");
        }
    }
}
