//! A release build ignores `LEASEHOLD_FAULT`, whichever features are enabled.

use std::process::Command;

/// Compiles the library's fault switch with `planted-faults`, and reports whether it is active.
///
/// The module has no dependencies, so this takes a second where a release build takes minutes.
fn fault_is_active(opt_level: u8) -> bool {
    let module = concat!(env!("CARGO_MANIFEST_DIR"), "/../leasehold/src/planted.rs");
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let source = format!(
        r#"#[path = {module:?}] mod planted;
           fn main() {{ print!("{{}}", planted::planted(planted::Fault::NoTtl)) }}"#
    );
    std::fs::write(dir.path().join("probe.rs"), source).unwrap();
    let compiled = Command::new("rustc")
        .current_dir(&dir)
        .args([
            "probe.rs",
            "--edition=2024",
            r#"--cfg=feature="planted-faults""#,
        ])
        .arg(format!("-Copt-level={opt_level}"))
        .output()
        .unwrap();
    assert!(compiled.status.success(), "{compiled:?}");
    let output = Command::new(dir.path().join("probe"))
        .env("LEASEHOLD_FAULT", "NoTtl")
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().parse().unwrap()
}

#[test]
fn planted_faults_are_active_only_in_debug_builds() {
    assert!(fault_is_active(0));
    assert!(!fault_is_active(3));
}
