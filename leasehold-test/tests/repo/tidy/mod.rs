//! Tests that enforce the repository's source conventions.
//!
//! Sources are read as text. `source::clean` blanks comments and strings, so that they cannot
//! trigger a rule. Each rule in `rules` maps a text to its violations, and has a test in `proof`
//! that shows that it detects one.

mod cycles;
mod links;
mod mutants;
mod proof;
mod rules;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use rules::{
    ASYNC_ONLY, LAYERS, UNLAYERED, dependencies, forbidden_words, foreign_types, found, guards,
    may_use, misplaced_command_code, module_path, named_tests, other_locks, public_methods,
    script_header, subcommand_modules, upward_cli_uses, upward_engine_uses, used_modules,
};
use source::{blank, clean, each, files, read};

/// The files that spawn the blocking client's thread and define how the engine spawns tasks.
const OTHER_SPAWNERS: [&str; 4] = [
    "blocking/driver.rs",
    "sync.rs",
    "telemetry/relay.rs",
    "threads.rs",
];

#[test]
fn layers_depend_only_on_lower_layers() {
    each("leasehold/src", "rs", |path, text| {
        let module = module_path(path);
        let Some(from) = module.first().filter(|_| path != "lib.rs") else {
            return vec![];
        };
        let used = used_modules(&clean(text), &module);
        let wrong = used.iter().filter(|to| !may_use(from, to));
        wrong.map(|to| format!("{from} uses {to}")).collect()
    });
}

#[test]
fn engine_modules_depend_only_on_lower_levels() {
    each("leasehold/src/engine", "rs", |path, text| match path {
        "mod.rs" => vec![],
        _ => upward_engine_uses(path, &clean(text)),
    });
}

#[test]
fn cli_modules_depend_only_on_lower_levels() {
    each("leasehold-cli/src", "rs", |path, text| match path {
        "main.rs" => vec![],
        _ => upward_cli_uses(path, &clean(text)),
    });
}

#[test]
fn the_command_folder_holds_only_subcommands() {
    let subcommands = subcommand_modules(&clean(&read("leasehold-cli/src/cli/mod.rs")));
    each("leasehold-cli/src/command", "rs", |path, text| match path {
        "mod.rs" => vec![],
        _ => misplaced_command_code(path, &clean(text), &subcommands),
    });
}

#[test]
fn every_module_belongs_to_a_layer() {
    for (path, _) in files("leasehold/src", "rs") {
        let top = module_path(&path).first().cloned();
        let known = |top: &String| {
            LAYERS.contains(&top.as_str()) || UNLAYERED.contains(&top.as_str()) || path == "lib.rs"
        };
        assert!(top.as_ref().is_none_or(known), "{path} is in no layer");
    }
}

#[test]
fn tasks_are_spawned_under_engine_and_store_only() {
    each("leasehold/src", "rs", |path, text| {
        let top = module_path(path).first().cloned().unwrap_or_default();
        if ["engine", "store"].contains(&top.as_str()) || OTHER_SPAWNERS.contains(&path) {
            return vec![];
        }
        found(
            &clean(text),
            &["spawn(", "spawn_blocking", "spawn_local", "JoinSet"],
        )
    });
}

#[test]
fn only_telemetry_calls_the_subscriber() {
    // Elsewhere, the call could be made on the renewal thread.
    each("leasehold/src", "rs", |path, text| {
        if path.starts_with("telemetry/") {
            return vec![];
        }
        let macros = [
            "error!", "warn!", "info!", "debug!", "trace!", "event!", "span!",
        ];
        found(&clean(text), &macros)
    });
}

#[test]
fn the_engine_uses_only_the_sync_module_for_locks_and_tasks() {
    each("leasehold/src/engine", "rs", |_, text| {
        other_locks(&clean(text))
    });
}

#[test]
fn handles_do_not_construct_names() {
    // A handle that constructed a name itself would omit the client's prefix.
    each("leasehold/src", "rs", |path, text| {
        let is_handle = ["lock/", "blocking/"]
            .iter()
            .any(|top| path.starts_with(top));
        if !is_handle {
            return vec![];
        }
        found(&clean(text), &["Name::new"])
    });
}

#[test]
fn only_the_clock_and_platform_modules_read_clocks() {
    each("leasehold/src", "rs", |path, text| {
        if path == "store/clock.rs" || path.starts_with("platform/") {
            return vec![];
        }
        found(
            &clean(text),
            &[
                "Instant::now",
                "SystemTime::now",
                "clock_gettime",
                ".elapsed(",
            ],
        )
    });
}

#[test]
fn only_the_platform_module_depends_on_the_operating_system() {
    each("leasehold/src", "rs", |path, text| {
        let mut conditions = found(&clean(text), &["target_os", "(unix", "(windows"]);
        // Windows has no local store, so one attribute selects its replacement.
        conditions.retain(|line| !line.contains("cfg_attr(windows, path"));
        // The fuzz targets include those of the local store.
        conditions.retain(|line| !line.contains("cfg(all(unix, feature"));
        if path.starts_with("platform/") {
            conditions.clear();
        }
        conditions
    });
}

#[test]
fn every_script_documents_its_arguments_and_reply() {
    each("leasehold/src/op/lua", "lua", |_, text| script_header(text));
}

#[test]
fn every_script_guards_its_first_call_and_probes_for_a_replica() {
    each("leasehold/src/op/lua", "lua", |_, text| guards(text));
}

#[test]
fn no_test_is_skipped() {
    each(".", "rs", |_, text| {
        if !text.contains("#[ignore") {
            return vec![];
        }
        found(&blank(text), &["#[ignore"])
    });
}

#[test]
fn the_check_script_runs_every_test_binary() {
    let script = read("check") + &read(".ci/platforms.sh");
    let words: Vec<_> = script.split_whitespace().collect();
    let runs_defaults = script.lines().any(|line| line.ends_with(" cargo_test"));
    assert!(runs_defaults, "./check does not run cargo's default tests");
    for (path, _) in files(".", "rs") {
        let parts: Vec<_> = path.trim_end_matches(".rs").split('/').collect();
        if let [package, "tests", binary] | [package, "tests", binary, "main"] = parts[..] {
            let manifest = read(&format!("{package}/Cargo.toml"));
            let runs_by_default = !manifest.contains(&format!("name = \"{binary}\""));
            let is_named = words.windows(2).any(|pair| pair == ["--test", binary]);
            assert!(runs_by_default || is_named, "./check does not run {path}");
        }
    }
}

#[test]
fn the_workflow_runs_every_part_of_the_full_check() {
    let (script, workflow) = (read("check"), read(".github/workflows/ci.yml"));
    let jobs = workflow
        .lines()
        .filter_map(|line| line.split_once(" parts: "));
    let in_jobs = Vec::from_iter(jobs.flat_map(|(_, parts)| parts.split(' ')));
    for list in ["full_parts=(", "background_parts=("] {
        let (_, rest) = script.split_once(list).unwrap();
        let (parts, _) = rest.split_once(')').unwrap();
        for part in parts.split_whitespace() {
            assert!(in_jobs.contains(&part), "no job runs {part}");
        }
    }
    for part in ["tests", "searches", "platforms", "schedules"] {
        assert!(in_jobs.contains(&part), "no job runs {part}");
    }
}

#[test]
fn every_test_file_is_declared_as_a_module() {
    for folder in [
        "leasehold-test/tests",
        "leasehold-cli/tests",
        "leasehold-shuttle/tests",
        "leasehold-sim/tests",
    ] {
        let sources: BTreeMap<_, _> = files(folder, "rs").into_iter().collect();
        for path in sources.keys().filter(|path| !path.ends_with("/main.rs")) {
            let module = path.trim_end_matches(".rs").trim_end_matches("/mod");
            let Some((parent, name)) = module.rsplit_once('/') else {
                continue;
            };
            let declared = ["/main.rs", "/mod.rs", ".rs"]
                .iter()
                .filter_map(|file| sources.get(&format!("{parent}{file}")))
                .any(|text| text.contains(&format!("mod {name};")));
            assert!(declared, "{folder}/{path} is never compiled");
        }
    }
}

#[test]
fn public_signatures_name_no_foreign_type() {
    let mut foreign = dependencies(&read("leasehold/Cargo.toml"));
    // The `serde` feature makes its traits part of the API.
    foreign.remove("serde");
    assert!(foreign.contains("bytes") && foreign.contains("tokio"));
    each("leasehold/src", "rs", |_, text| {
        foreign_types(&clean(text), &foreign)
    });
}

/// Returns the public methods of a type in the blocking or the async API.
fn methods(of: &str, blocking: bool) -> BTreeSet<String> {
    let files = files("leasehold/src", "rs");
    let here = files
        .iter()
        .filter(|(path, _)| path.starts_with("blocking/") == blocking);
    here.flat_map(|(_, text)| public_methods(&clean(text), of))
        .collect()
}

#[test]
fn every_public_method_has_a_blocking_equivalent() {
    for of in [
        "Client",
        "ClientBuilder",
        "Mutex",
        "PermitSemaphore",
        "Semaphore",
        "Latch",
        "Election",
        "LeaderGuard",
        "Job",
        "Counter",
        "FloatCounter",
        "RwLock",
        "Guard",
        "Lease",
        "MultiLock",
        "MultiGuard",
        "ValueMutex",
        "ValueGuard",
    ] {
        let (all, blocking_methods) = (methods(of, false), methods(of, true));
        assert!(all.len() > 3, "found too few methods of {of}");
        for method in &all {
            let exempt = ASYNC_ONLY.iter().any(|(a, b, _)| (*a, *b) == (of, method));
            assert!(
                blocking_methods.contains(method) || exempt,
                "blocking::{of} has no {method}"
            );
            assert!(
                !blocking_methods.contains(method) || !exempt,
                "blocking::{of} has {method}: remove the exception"
            );
        }
        for (_, method, _) in ASYNC_ONLY.iter().filter(|(type_, ..)| *type_ == of) {
            assert!(all.contains(*method), "{of} has no {method} any more");
        }
    }
}

/// Returns the given test names that no source file defines.
fn missing_tests(named: &[String]) -> Vec<&String> {
    assert!(!named.is_empty());
    let sources = files(".", "rs");
    let missing = named.iter().filter(|name| {
        let head = format!("fn {name}(");
        let defines = |text: &str| text.contains(&head) && blank(text).contains(&head);
        !sources.iter().any(|(_, text)| defines(text))
    });
    missing.collect()
}

#[test]
fn every_test_that_the_guarantees_name_exists() {
    let named = named_tests(&read("docs/verification.md"));
    assert_eq!(missing_tests(&named), Vec::<&String>::new());
}

#[test]
fn no_file_contains_forbidden_words() {
    for extension in ["rs", "lua", "md", "toml"] {
        each(".", extension, |_, text| forbidden_words(text));
    }
    let script = read("check");
    assert_eq!(forbidden_words(&script), Vec::<String>::new());
}
