//! Links GCC's unwinder statically if it is available, so that the CLI loads no `libgcc_s.so`.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).unwrap_or_default();
    // The query below describes only the host's default linker. A static build has the unwinder.
    let is_default = variable("TARGET") == variable("HOST")
        && variable("RUSTC_LINKER").is_empty()
        && !variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static");
    if is_default
        && variable("TARGET").ends_with("linux-gnu")
        && let Ok(output) = Command::new("cc")
            .arg("-print-file-name=libgcc_eh.a")
            .output()
        && Path::new(String::from_utf8_lossy(&output.stdout).trim()).is_file()
    {
        println!("cargo::rustc-link-lib=static:-bundle,+whole-archive=gcc_eh");
    }
}
