//! Links GCC's unwinder statically, because loading `libgcc_s.so` slows down a short `run`.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).unwrap_or_default();
    // The query below describes only the host's default linker, and any flag may select another.
    let is_default = variable("TARGET") == variable("HOST")
        && variable("RUSTC_LINKER").is_empty()
        && variable("CARGO_ENCODED_RUSTFLAGS").is_empty();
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
