//! Shows that each rule detects a violation.

use super::rules::{
    LAYERS, UNLAYERED, dependencies, forbidden_words, foreign_types, guards, may_use,
    misplaced_command_code, named_tests, other_locks, public_methods, roots, script_header,
    subcommand_modules, upward_cli_uses, upward_engine_uses, used_modules,
};
use super::source::{blank, clean};

#[test]
fn cleaning_removes_comments_and_strings() {
    let text = "let a = 'x'; // redis::x\n/* todo!() /* in */ */\n\
                let b = r#\"a \"q\" .unwrap()\"#;\n\
                /// doc\n\nfn f<'a>(s: &'a str) { g(\"fn no() {\") }\n";
    let code = clean(text);
    assert!(!code.contains("redis") && !code.contains("todo") && !code.contains("unwrap"));
    assert!(code.contains("let b = ") && code.contains("fn f<'a>(s: &'a str)"));
    assert_eq!(code.lines().count(), text.lines().count());
}

#[test]
fn cleaning_keeps_macro_bodies_and_the_position_of_each_token() {
    let text = "//! \u{e9}\nm! { /** d */ spawn('\"', \"\u{e9}\n\", 1 / 2) }";
    assert_eq!(
        clean(text),
        "      \nm! {          spawn(___, ___\n_, 1 / 2) }"
    );
}

#[test]
fn cleaning_drops_test_modules() {
    let code =
        clean("fn a() {}\n#[cfg(test)]\nmod tests {\n    fn b() { x.unwrap() }\n}\nfn c() {}\n");
    assert!(code.contains("fn a()") && code.contains("fn c()"));
    assert!(!code.contains("fn b()"));
    assert!(clean("#[cfg(test)]\nmod tests;\nfn a() {}\n").contains("fn a()"));
    assert!(clean("#[cfg(not(test))]\nmod real { fn a() {} }").contains("fn a()"));
    assert!(blank("#[cfg(test)]\nmod tests { fn b() {} }").contains("fn b()"));
}

#[test]
fn detects_an_upward_dependency() {
    let module = ["op".to_owned(), "mutex".to_owned()];
    let code = "use crate::engine::Core;\nuse crate::{model::Name, store};\n\
                fn f(x: super::super::lock::M) {}\n\
                use super::state;";
    let used = used_modules(code, &module);
    assert_eq!(
        used,
        ["engine", "lock", "model", "op", "store"]
            .map(str::to_owned)
            .into()
    );
    assert!(!may_use("op", "engine") && may_use("engine", "op") && may_use("op", "op"));
    assert!(may_use("model", "error") && !may_use("error", "model"));
    assert!(may_use("client", "lock") && !may_use("lock", "client"));
    assert!(!may_use("engine", "client"));
    assert!(may_use("testing", "client") && !may_use("client", "testing"));
}

#[test]
fn detects_an_upward_dependency_in_the_engine() {
    let code = "use crate::engine::{Hold, recovery::X, send::Y};\nuse super::super::job::Z;\nuse crate::op::value;";
    assert_eq!(
        upward_engine_uses("wait/queue.rs", code),
        ["wait uses Hold", "wait uses job", "wait uses recovery"]
    );
}

#[test]
fn detects_an_upward_dependency_in_the_cli() {
    let code =
        "use crate::{command::run, output};\nuse super::super::locking::X;\nuse super::client;";
    assert_eq!(
        upward_cli_uses("connect/credentials.rs", code),
        ["connect uses command", "connect uses locking"]
    );
    assert_eq!(
        upward_cli_uses("exit.rs", "use crate::output;"),
        ["exit uses output"]
    );
    assert_eq!(upward_cli_uses("util.rs", ""), ["util has no level"]);
}

#[test]
fn detects_misplaced_code_in_the_command_folder() {
    let syntax = "enum Command {\n    #[command(x)]\n    Job(Job),\n    Latch(Latch),\n    Ls(Ls),\n}\n\
                  enum Other {\n    Busy,\n}\n";
    let subcommands = subcommand_modules(syntax);
    assert_eq!(
        subcommands,
        ["count", "job", "ls"].map(str::to_owned).into()
    );
    let check = |path, code| misplaced_command_code(path, code, &subcommands);
    assert_eq!(check("busy/mod.rs", ""), ["busy is not a subcommand"]);
    let code = "use crate::command::{count, job};\nuse crate::output;\nuse super::table;";
    assert_eq!(check("ls/rows.rs", code), ["ls uses count"]);
    assert_eq!(check("job.rs", "use super::unlock;"), ["job uses unlock"]);
}

#[test]
fn detects_a_forbidden_dependency_on_a_lower_layer() {
    assert!(may_use("lock", "engine") && !may_use("lock", "store") && !may_use("lock", "sync"));
    assert!(!may_use("engine", "testing"));
}

#[test]
fn restricts_the_dependencies_and_users_of_telemetry() {
    let others = LAYERS
        .into_iter()
        .chain(UNLAYERED)
        .filter(|name| *name != "telemetry");
    let used: Vec<_> = others
        .clone()
        .filter(|to| may_use("telemetry", to))
        .collect();
    assert_eq!(used, ["model", "error", "threads"]);
    let users: Vec<_> = others.filter(|from| may_use(from, "telemetry")).collect();
    assert_eq!(users, ["client", "engine", "store", "testing"]);
}

#[test]
fn detects_locks_and_tasks_that_bypass_the_sync_module() {
    assert_eq!(other_locks("use std::sync::{Arc, Mutex};").len(), 1);
    assert_eq!(other_locks("fn f() { tokio::spawn(g()); }").len(), 1);
    let good = "use std::sync::Arc;\nuse crate::sync::Mutex;\nuse tokio::sync::watch;";
    assert!(other_locks(good).is_empty());
}

#[test]
fn distinguishes_the_redis_crate_from_the_module() {
    assert_eq!(roots("use redis::Value;", "redis").len(), 1);
    assert_eq!(roots("fn f() -> redis::Value {}", "redis").len(), 1);
    assert_eq!(roots("use ::redis::Value;", "redis").len(), 1);
    assert!(roots("use crate::store::redis::RedisStore;", "redis").is_empty());
    assert!(roots("mod redis; my_redis::x();", "redis").is_empty());
}

#[test]
fn detects_bad_scripts() {
    let good = "-- Do.\n-- KEYS[1]  a\n-- reply    1\n\
         local probe = redis.pcall('hdel', KEYS[1], 'leasehold:probe')\n";
    assert!(script_header(good).is_empty() && guards(good).is_empty());
    assert_eq!(script_header("local x = ARGV[1]\n").len(), 4);
    let bare = "local x = redis.call('hget', KEYS[1], 'x')";
    assert_eq!(guards(bare).len(), 2);
    assert_eq!(
        guards("local x = redis.pcall('hget', KEYS[1], 'x')").len(),
        1
    );
    assert!(guards("local x = redis.pcall('getex', KEYS[1])").is_empty());
    let with_expiry = "local x = redis.pcall('getex', KEYS[1], 'EX', 9)";
    assert_eq!(guards(with_expiry).len(), 1);
}

#[test]
fn detects_foreign_types() {
    let foreign =
        dependencies("[dependencies]\nredis.workspace = true\nserde_json = \"1\"\n[x]\nstd = 1\n");
    assert_eq!(foreign, ["redis", "serde_json"].map(str::to_owned).into());
    let code = "use redis::{Value, aio::Connection};\n\
                pub fn a(x: Value) {}\npub(crate) fn b(x: Value) {}\n\
                pub fn c() -> serde_json::Map {}\nfn d(x: Value) {}\npub fn e() { let x: Value; }";
    assert_eq!(foreign_types(code, &foreign).len(), 2);
}

#[test]
fn extracts_public_methods() {
    let code = "impl M {\n    pub async fn a(&self) {\n pub_fn b }\n    pub(crate) fn c() {}\n    \
                fn d() {}\n    pub const fn e() {}\n}\nimpl Debug for M {\n    pub fn f() {}\n}\n\
                impl M {\n    pub fn g(self) {}\n}\nimpl N {\n    pub fn h() {}\n}\n";
    assert_eq!(
        public_methods(code, "M"),
        ["a", "e", "g"].map(str::to_owned).into()
    );
}

#[test]
fn extracts_the_setters_that_a_macro_call_lists() {
    let code = "impl M {\n    setters! {\n        pub fn ttl(..);\n    }\n    pub fn a() {}\n}\n";
    assert_eq!(
        public_methods(code, "M"),
        ["a", "ttl"].map(str::to_owned).into()
    );
}

#[test]
fn extracts_the_methods_that_a_macro_in_the_same_file_defines() {
    let code = "macro_rules! shared {\n    () => {\n        pub fn a() {}\n    };\n}\n\
                impl M {\n    shared!();\n}\nimpl N {\n    pub fn b() {}\n}\n";
    assert_eq!(public_methods(code, "M"), ["a".to_owned()].into());
    assert_eq!(public_methods(code, "N"), ["b".to_owned()].into());
}

#[test]
fn detects_forbidden_words() {
    let one = ["see issue ", "#12"].concat();
    assert_eq!(forbidden_words(&one).len(), 1);
    assert!(forbidden_words("a lock over a network").is_empty());
}

#[test]
fn extracts_test_names() {
    let page = "`not_a_test`\n## Test index\n| x | `a_b_c`, `appendonly` `Mutex::lock_for_ever` |";
    assert_eq!(named_tests(page), ["a_b_c"]);
}
