//! Keeps the patches of `./check mutants` in step with the sources.

use std::process::Command;

use super::missing_tests;
use super::source::{files, read, repository};

const FOLDER: &str = "leasehold-test/mutants";

/// Returns why a patch does not apply in exactly one way.
fn check_applies(name: &str, patch: &str) -> Result<(), String> {
    let output = Command::new("git")
        .current_dir(repository())
        .args(["apply", "--check", "--unidiff-zero", "--recount"])
        .arg(format!("{FOLDER}/{name}"))
        .output()
        .expect("cannot run git");
    if !output.status.success() {
        return Err(format!(
            "{name}: {}",
            String::from_utf8_lossy(&output.stderr)
        ));
    }
    // Git would choose among several matches by line number, which any edit can change.
    for diff in patch.split("\ndiff --git a/").skip(1) {
        let path = diff.split(' ').next().unwrap();
        for hunk in diff.split("\n@@").skip(1) {
            let lines = hunk.lines().skip(1);
            let old: Vec<_> = lines
                .filter_map(|line| line.strip_prefix([' ', '-']))
                .collect();
            let matches = read(path)
                .matches(&format!("\n{}\n", old.join("\n")))
                .count();
            if old.is_empty() || matches != 1 {
                return Err(format!("{name}: a hunk for {path} needs more context\n"));
            }
        }
    }
    Ok(())
}

#[test]
fn every_mutant_applies() {
    let errors: String = files(FOLDER, "patch")
        .iter()
        .filter_map(|(name, patch)| check_applies(name, patch).err())
        .collect();
    assert!(
        errors.is_empty(),
        "{errors}See \"Mutants\" in CONTRIBUTING.md."
    );
}

#[test]
fn every_mutant_describes_its_bug_and_names_a_test() {
    let mut tests = vec![];
    for (name, patch) in files(FOLDER, "patch") {
        assert!(patch.starts_with("Bug: "), "{name} has no `Bug:` line");
        let test = patch.lines().find(|line| line.starts_with("Test: "));
        let test = test.unwrap_or_else(|| panic!("{name} has no `Test:` line"));
        tests.extend(test.rsplit([':', ' ']).next().map(str::to_owned));
    }
    assert_eq!(missing_tests(&tests), Vec::<&String>::new());
}
