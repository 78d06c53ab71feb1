//! The libraries that are measured.

use std::time::Duration;

/// A lock library.
#[derive(Debug)]
pub(crate) struct Library {
    /// The identifier in driver requests.
    pub(crate) word: &'static str,
    /// The display name.
    name: &'static str,
    /// The driver's subdirectory, or `None` if this program is the driver.
    pub(crate) folder: Option<&'static str>,
    /// The manifest that pins the version, and the text that precedes the version in it.
    pinned: (&'static str, &'static str),
    /// Whether the library renews leases automatically.
    pub(crate) renews: bool,
    /// The warm-up time before the first measurement.
    pub(crate) warm_up: Duration,
}

const MAVEN: &str = include_str!("../../../leasehold-test/interop/java/pom.xml");
const GO: &str = include_str!("../../../leasehold-test/interop/go/go.mod");
const PYTHON: &str = include_str!("../../../leasehold-test/interop/python/requirements.txt");
const NODE: &str = include_str!("../../../leasehold-test/interop/node/package.json");
const RUST: &str = include_str!("../../../Cargo.lock");

pub(crate) const LIBRARIES: [Library; 8] = [
    Library {
        word: "leasehold",
        name: "Leasehold",
        folder: None,
        pinned: (RUST, "name = \"leasehold\"\nversion = \""),
        renews: true,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redisson",
        name: "Redisson",
        folder: Some("java"),
        pinned: (MAVEN, "<artifactId>redisson</artifactId>\n      <version>"),
        renews: true,
        warm_up: Duration::from_secs(30),
    },
    Library {
        word: "redsync",
        name: "redsync",
        folder: Some("go"),
        pinned: (GO, "redsync/v4 v"),
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redislock",
        name: "redislock",
        folder: Some("go"),
        pinned: (GO, "redislock v"),
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redis-py",
        name: "redis-py",
        folder: Some("python"),
        pinned: (PYTHON, "redis=="),
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "pottery",
        name: "pottery",
        folder: Some("python"),
        pinned: (PYTHON, "pottery=="),
        renews: false,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "redlock",
        name: "node-redlock",
        folder: Some("node"),
        pinned: (NODE, "\"redlock\": \""),
        renews: true,
        warm_up: Duration::ZERO,
    },
    Library {
        word: "rslock",
        name: "rslock",
        folder: None,
        pinned: (RUST, "name = \"rslock\"\nversion = \""),
        renews: false,
        warm_up: Duration::ZERO,
    },
];

impl Library {
    /// Returns the name and version.
    pub(crate) fn title(&self) -> String {
        let (text, before) = self.pinned;
        let version = text.split_once(before).map_or("", |(_, version)| version);
        let end = version.find(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c));
        format!("{} {}", self.name, &version[..end.unwrap_or(version.len())])
    }
}

#[cfg(test)]
mod tests {
    use super::LIBRARIES;

    #[test]
    fn every_library_has_the_version_that_is_pinned() {
        for library in &LIBRARIES {
            let title = library.title();
            let (_, version) = title.split_once(' ').unwrap();
            assert!(version.starts_with(|c: char| c.is_ascii_digit()), "{title}");
        }
    }
}
