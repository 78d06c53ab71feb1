//! Compiles the libraries that the simulation preloads.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=shim");
    compile("client.so", &["shim/entropy.c"]);
    compile(
        "server.so",
        &["shim/entropy.c", "shim/lockstep.c", "shim/sockets.c"],
    );
}

fn compile(library: &str, sources: &[&str]) {
    let directory = env::var("OUT_DIR").expect("cargo sets OUT_DIR");
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-Werror"])
        // Fortified headers define some of the functions that the shim replaces.
        .args(["-D_GNU_SOURCE", "-U_FORTIFY_SOURCE"])
        .args(sources)
        .args(["-ldl", "-o", &format!("{directory}/{library}")])
        .status()
        .expect("failed to run cc");
    assert!(status.success(), "failed to compile {library}");
}
