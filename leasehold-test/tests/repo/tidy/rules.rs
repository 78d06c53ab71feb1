//! The rules: each takes a text and returns its violations.

use std::collections::BTreeSet;

use super::source::{block_end, is_start_of_word, line_at, word};

/// The layers of the library, from the top. A layer may use any layer below it, except that
/// `lock` reaches `store` only through `engine`.
pub(crate) const LAYERS: [&str; 8] = [
    "cli_support",
    "blocking",
    "client",
    "lock",
    "engine",
    "store",
    "op",
    "model",
];

/// Modules outside the layers. [`may_use`] defines their permitted dependencies.
pub(crate) const UNLAYERED: [&str; 7] = [
    "error",
    "manual",
    "platform",
    "sync",
    "telemetry",
    "testing",
    "threads",
];

pub(crate) fn may_use(from: &str, to: &str) -> bool {
    let level = |module| LAYERS.iter().position(|layer| *layer == module);
    match (from, to) {
        _ if from == to => true,
        ("error", _) | ("lock", "store") => false,
        ("telemetry", _) => matches!(to, "model" | "error" | "threads"),
        ("threads", _) => to == "sync",
        (_, "threads") => matches!(from, "client" | "engine" | "store"),
        (_, "telemetry") => matches!(from, "client" | "engine" | "store" | "testing"),
        (_, "error") => true,
        ("testing", _) => true,
        ("blocking" | "engine" | "store", "sync") => true,
        ("store", "platform") => true,
        (_, "testing" | "manual" | "platform" | "sync") => false,
        ("manual" | "platform" | "sync", _) => false,
        _ => level(from) < level(to),
    }
}

/// The levels of the engine, from the top. A module may use those of any level below its own.
const ENGINE_LEVELS: [&[&str]; 10] = [
    &[
        "admin",
        "election",
        "introspect",
        "job",
        "multi",
        "redlock",
        "value",
    ],
    &["acquire"],
    &["release", "single_request", "work_loop"],
    &["state"],
    &["incident", "owner"],
    &["hold"],
    &["recovery", "wait"],
    &["send"],
    &["context", "stall"],
    &["spec"],
];

/// The levels of the CLI below `main.rs`, under the same rule.
const CLI_LEVELS: [&[&str]; 10] = [
    &["command", "pages"],
    &["locking", "runtime"],
    &["connect"],
    &["config", "warnings"],
    &["error"],
    &["cli"],
    &["input", "supervise", "view"],
    &["exit", "output"],
    &["signals"],
    &["platform"],
];

/// The subcommands that others may use, because those show a job or evict a holder too.
const SHARED_SUBCOMMANDS: [&str; 2] = ["job", "unlock"];

/// Finds the uses of the same or a higher level in the file at `path` below `engine/`.
pub(crate) fn upward_engine_uses(path: &str, code: &str) -> Vec<String> {
    upward_uses(&ENGINE_LEVELS, path, &as_own_crate(code, "engine"))
}

/// Finds the uses of the same or a higher level in the file at `path` below the CLI's `src/`.
pub(crate) fn upward_cli_uses(path: &str, code: &str) -> Vec<String> {
    upward_uses(&CLI_LEVELS, path, code)
}

fn upward_uses(levels: &[&[&str]], path: &str, code: &str) -> Vec<String> {
    let level = |name: &str| levels.iter().position(|level| level.contains(&name));
    let module = module_path(path);
    let from = &module[0];
    let Some(own_level) = level(from) else {
        return vec![format!("{from} has no level")];
    };
    let used = used_names(code, &module);
    // A re-export has no level, and could hide any module.
    let wrong = used
        .iter()
        .filter(|to| *to != from && level(to) <= Some(own_level));
    wrong.map(|to| format!("{from} uses {to}")).collect()
}

/// Rewrites the paths in `code` as if the top-level `module` were the crate's root.
fn as_own_crate(code: &str, module: &str) -> String {
    code.replace("crate::", "outer::")
        .replace(&format!("outer::{module}::"), "crate::")
}

/// Returns the module name for each variant of the CLI's `enum Command`.
pub(crate) fn subcommand_modules(syntax: &str) -> BTreeSet<String> {
    let start = syntax
        .find("enum Command {")
        .expect("the CLI has no `enum Command`");
    let lines = syntax[start..block_end(syntax, start)].lines();
    let names = lines.map(|line| word(line.trim()));
    let variants = names.filter(|name| name.starts_with(char::is_uppercase));
    variants
        .map(|variant| match variant {
            "Elect" => "run".to_owned(),
            "Counter" | "Latch" | "Semaphore" => "count".to_owned(),
            other => other.to_lowercase(),
        })
        .collect()
}

/// Checks that the file at `path` below `command/` belongs to one of the `subcommands`, and uses
/// only the shared ones. Those use no other.
pub(crate) fn misplaced_command_code(
    path: &str,
    code: &str,
    subcommands: &BTreeSet<String>,
) -> Vec<String> {
    let module = module_path(path);
    let from = &module[0];
    if !subcommands.contains(from) {
        return vec![format!("{from} is not a subcommand")];
    }
    let is_shared = |name: &str| SHARED_SUBCOMMANDS.contains(&name);
    let used = used_names(&as_own_crate(code, "command"), &module);
    let wrong = used
        .iter()
        .filter(|to| *to != from && (is_shared(from) || !is_shared(to)));
    wrong.map(|to| format!("{from} uses {to}")).collect()
}

/// Returns a file's module path: `store/redis/scan.rs` becomes `store`, `redis`, `scan`.
pub(crate) fn module_path(path: &str) -> Vec<String> {
    let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
    path.split('/')
        .filter(|part| *part != "lib")
        .map(str::to_owned)
        .collect()
}

/// Returns the top-level modules that `code` refers to through `crate::` or `super::`.
pub(crate) fn used_modules(code: &str, module: &[String]) -> BTreeSet<String> {
    let mut used = used_names(code, module);
    used.retain(|name| name.chars().next().is_some_and(char::is_lowercase));
    used
}

/// Also returns the types that the crate's root re-exports.
fn used_names(code: &str, module: &[String]) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for (at, _) in code.match_indices("crate::") {
        if is_start_of_word(code, at) {
            used.extend(heads(&code[at + "crate::".len()..]));
        }
    }
    let mut rest = code;
    while let Some(at) = rest.find("super::") {
        let mut up = 0;
        rest = &rest[at..];
        while let Some(next) = rest.strip_prefix("super::") {
            (up, rest) = (up + 1, next);
        }
        match module.len().checked_sub(up) {
            Some(0) | None => used.extend(heads(rest)),
            Some(_) => used.extend(module.first().cloned()),
        }
    }
    used
}

/// Returns the first segment of a path, or of each path in a group.
pub(crate) fn heads(rest: &str) -> Vec<String> {
    let Some(group) = rest.strip_prefix('{') else {
        return vec![word(rest).to_owned()];
    };
    let (mut depth, mut heads, mut fresh) = (0, vec![], true);
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => fresh = true,
            _ if fresh && c.is_alphabetic() => {
                heads.push(word(&group[at..]).to_owned());
                fresh = false;
            }
            _ => {}
        }
    }
    heads
}

/// Finds paths whose first segment is `name`.
pub(crate) fn roots(code: &str, name: &str) -> Vec<String> {
    let path = format!("{name}::");
    let at_root = |at: usize| {
        let before = &code[..at];
        let inner = before.strip_suffix("::").is_some_and(|outer| {
            outer.ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == '>')
        });
        is_start_of_word(code, at) && !inner
    };
    let hits = code.match_indices(&path).filter(|(at, _)| at_root(*at));
    hits.map(|(at, _)| line_at(code, at)).collect()
}

pub(crate) fn found(code: &str, words: &[&str]) -> Vec<String> {
    let hits = words.iter().flat_map(|word| code.match_indices(word));
    hits.map(|(at, _)| line_at(code, at)).collect()
}

/// Finds locks, tasks and timers that a test scheduler could not control.
pub(crate) fn other_locks(code: &str) -> Vec<String> {
    let imports = code.split("use std::sync::").skip(1);
    let imports = imports.filter_map(|rest| rest.split(';').next());
    let mut others: Vec<_> = imports
        .filter(|names| names.contains("Mutex"))
        .map(str::to_owned)
        .collect();
    others.extend(found(code, &["tokio::spawn", "tokio::task", "tokio::time"]));
    others
}

pub(crate) fn script_header(text: &str) -> Vec<String> {
    let header: Vec<_> = text
        .lines()
        .take_while(|line| line.starts_with("-- "))
        .collect();
    let documents = |word: &str| header.iter().any(|line| line[3..].starts_with(word));
    let mut missing = vec![];
    if !header.first().is_some_and(|line| line.ends_with('.')) {
        missing.push("the first line is not a sentence");
    }
    if !documents("KEYS") {
        missing.push("the header does not document KEYS");
    }
    if text.contains("ARGV[") && !documents("ARGV") {
        missing.push("the header does not document ARGV");
    }
    if !documents("reply") {
        missing.push("the header does not document the reply");
    }
    missing.into_iter().map(str::to_owned).collect()
}

/// Checks that the first call is a `pcall`, because it may hit a key of the wrong type, and that
/// the script probes for a read-only replica.
pub(crate) fn guards(text: &str) -> Vec<String> {
    let code: Vec<_> = text
        .lines()
        .filter(|line| !line.starts_with("--"))
        .collect();
    // Expand the shared functions that start with a guarded probe.
    let code = code
        .join("\n")
        .replace("probe_hash(", "redis.pcall('hdel', 'leasehold:probe', ")
        .replace("release_rw(", "redis.pcall('hdel', 'leasehold:probe', ")
        .replace("probe_zset(", "redis.pcall('zrem', 'leasehold:probe', ")
        .replace("stored_result(", "redis.pcall('getex', key)")
        .replace("begin_update(", "redis.pcall('getex', key)")
        .replace("read_number(", "redis.pcall('getex', key)");
    let mut missing = vec![];
    let first = code.find("redis.").map(|at| &code[at..]);
    if !first.is_some_and(|call| call.starts_with("redis.pcall(")) {
        missing.push("the first call is not a pcall".to_owned());
    }
    // A probe is a write that changes nothing: removing a field or member that never exists, a
    // `GETEX` without an expiry, or a `SET NX` that does not depend on whether the key exists.
    let field = ["hdel", "zrem"].iter().any(|remove| {
        let rest = code.split(&format!("redis.pcall('{remove}', ")).nth(1);
        let line = rest.and_then(|rest| rest.lines().next());
        line.is_some_and(|line| line.contains("leasehold:probe"))
    });
    let getex = code.split("redis.pcall('getex', ").nth(1);
    let getex = getex.and_then(|rest| rest.split_once(')'));
    let getex = getex.is_some_and(|(key, _)| !key.contains(','));
    let set = code.lines().any(|line| {
        line.starts_with("local ")
            && line.contains("= redis.pcall('set', ")
            && line.contains("'NX'")
    });
    if !field && !getex && !set {
        missing.push("there is no probe for a replica".to_owned());
    }
    missing
}

/// Returns the dependencies in a manifest, as Rust identifiers.
pub(crate) fn dependencies(manifest: &str) -> BTreeSet<String> {
    let sections = manifest
        .split("\n[")
        .filter_map(|section| section.split_once("]\n"));
    let lines = sections
        .filter(|(title, _)| title.rsplit(['.', '[']).next() == Some("dependencies"))
        .flat_map(|(_, body)| body.lines());
    let names = lines.filter_map(|line| line.split(['.', ' ', '=']).next());
    names
        .filter(|name| !name.is_empty())
        .map(|name| name.replace('-', "_"))
        .collect()
}

/// Finds public functions whose signature names a type from another crate.
pub(crate) fn foreign_types(code: &str, foreign: &BTreeSet<String>) -> Vec<String> {
    let mut types = BTreeSet::new();
    for statement in code
        .split("use ")
        .skip(1)
        .filter_map(|rest| rest.split(';').next())
    {
        if foreign.contains(word(statement)) {
            let words = statement.split(|c: char| !c.is_alphanumeric() && c != '_');
            types.extend(words.filter(|w| w.starts_with(char::is_uppercase)));
        }
    }
    let mut violations = vec![];
    for (at, _) in code.match_indices("pub ") {
        let rest = &code[at..];
        let signature = &rest[..rest.find(['{', ';']).unwrap_or(rest.len())];
        if !signature.contains("fn ") {
            continue;
        }
        let words = signature.split(|c: char| !c.is_alphanumeric() && c != '_');
        let imported = words.clone().any(|w| types.contains(w));
        let named = foreign
            .iter()
            .any(|name| !roots(signature, name).is_empty());
        if imported || named {
            violations.push(signature.trim().to_owned());
        }
    }
    violations
}

/// Methods without an equivalent in `blocking`, each with its reason.
pub(crate) const ASYNC_ONLY: [(&str, &str, &str); 6] = [
    (
        "ClientBuilder",
        "connect_lazy",
        "the blocking `connect` is not async either",
    ),
    (
        "LeaderGuard",
        "while_held",
        "a thread cannot be cancelled, so it polls is_leader",
    ),
    (
        "Lease",
        "while_held",
        "a thread cannot be cancelled, so it polls is_held",
    ),
    (
        "Guard",
        "while_held",
        "a thread cannot be cancelled, so it polls is_held",
    ),
    (
        "ValueGuard",
        "while_held",
        "a thread cannot be cancelled, so it polls is_held",
    ),
    (
        "MultiGuard",
        "while_held",
        "a thread cannot be cancelled, so it polls is_held",
    ),
];

/// Returns the public methods in the inherent `impl` blocks of a type.
pub(crate) fn public_methods(code: &str, of: &str) -> BTreeSet<String> {
    let mut methods = BTreeSet::new();
    for (at, _) in code.match_indices("impl") {
        let head = code[at..].find('{').map(|open| &code[at + 4..at + open]);
        let first = at == 0 || code[..at].ends_with('\n');
        let Some(head) = head.filter(|_| first) else {
            continue;
        };
        // Skip the generic parameters, as in `impl<T: Trait> Type<T>`.
        let type_ = head.split_once("> ").map_or(head, |(_, type_)| type_);
        if word(type_.trim()) != of || head.contains(" for ") {
            continue;
        }
        let body = &code[at..block_end(code, at + 4 + head.len())];
        let macros = body.lines().filter_map(|line| called_macro(code, line));
        let lines = body.lines().chain(macros.flat_map(str::lines));
        for line in lines.map(str::trim) {
            let Some(rest) = line.strip_prefix("pub ") else {
                continue;
            };
            let rest = rest
                .trim_start_matches("const ")
                .trim_start_matches("async ");
            methods.extend(rest.strip_prefix("fn ").map(|name| word(name).to_owned()));
        }
    }
    methods
}

/// Returns the definition of the macro that `line` calls, if `code` defines it.
fn called_macro<'a>(code: &'a str, line: &str) -> Option<&'a str> {
    let (name, _) = line.trim().split_once('!')?;
    let start = code.find(&format!("macro_rules! {name} "))?;
    Some(&code[start..block_end(code, start)])
}

/// Finds issue references, machine paths and markers of unfinished work.
pub(crate) fn forbidden_words(text: &str) -> Vec<String> {
    // Split, so that this file does not match.
    let words = [
        concat!("issue ", "#"),
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("TO", "DO"),
        concat!("FIX", "ME"),
        concat!("XX", "X:"),
    ];
    found(text, &words)
}

/// Returns the test names in a page's test index: quoted names of three or more words.
pub(crate) fn named_tests(page: &str) -> Vec<String> {
    let section = page.split("## Test index").nth(1).unwrap_or_default();
    let quoted = section.split('`').skip(1).step_by(2);
    let names = quoted.filter(|name| word(name) == *name && name.matches('_').count() > 1);
    names.map(str::to_owned).collect()
}
