//! Checks small programs against the libraries that this test was built with.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

static LINK_ARGUMENTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let build = Command::new(env!("CARGO"))
        .args([
            "test",
            "--workspace",
            "--no-run",
            "--test=futures",
            "--message-format=json",
        ])
        // Some build scripts would run again if they saw these variables change.
        .env_clear()
        .envs(std::env::vars().filter(|(name, _)| !describes_this_package(name)))
        .output()
        .expect("cargo starts");
    assert!(
        build.status.success(),
        "{}",
        String::from_utf8_lossy(&build.stderr)
    );
    let mut arguments = vec![];
    for line in String::from_utf8_lossy(&build.stdout).lines() {
        let message: serde_json::Value = serde_json::from_str(line).expect("cargo prints JSON");
        assert_ne!(
            message["fresh"], false,
            "cargo rebuilt {}: run this suite with `./check futures`, and check its environment",
            message["package_id"]
        );
        if let Some(name @ ("anyhow" | "leasehold" | "redis" | "tokio")) =
            message["target"]["name"].as_str()
            && let Some(file) = message["filenames"][0]
                .as_str()
                .filter(|file| file.ends_with(".rlib"))
        {
            arguments.push(format!("--extern={name}={file}"));
            arguments.push(format!(
                "-Ldependency={}",
                PathBuf::from(file).with_file_name("").display()
            ));
        }
    }
    arguments
});

fn describes_this_package(variable: &str) -> bool {
    variable == "OUT_DIR"
        || variable.starts_with("CARGO_PKG_")
        || variable.starts_with("CARGO_MANIFEST_")
}

/// Returns the compiler's errors, if `program` has any.
pub(crate) fn check(program: &str) -> Result<(), String> {
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    compile(program, directory.path(), &["--emit=metadata"])
}

/// Returns the size of the code that a release build generates for `program`, before it is optimized.
pub(crate) fn lines_of_ir(program: &str) -> usize {
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    // At a lower level, the compiler would reuse the library's instances of generic functions.
    let options = ["--emit=llvm-ir", "-Copt-level=3", "-Cno-prepopulate-passes"];
    assert_eq!(compile(program, directory.path(), &options), Ok(()));
    let ir = std::fs::read_to_string(directory.path().join("program.ll"));
    ir.expect("rustc has written the file").lines().count()
}

fn compile(program: &str, directory: &Path, options: &[&str]) -> Result<(), String> {
    let file = directory.join("program.rs");
    std::fs::write(&file, program).expect("the directory is writable");
    let output = Command::new("rustc")
        .args(["--edition=2024", "--crate-type=lib", "-Awarnings"])
        .args(options)
        .arg("--out-dir")
        .args([directory, &file])
        .args(&*LINK_ARGUMENTS)
        .output()
        .expect("rustc starts");
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}
