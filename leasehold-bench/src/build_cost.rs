//! What a lock library adds to the build time and the size of a program.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::figures::{column, figure, ratios, spread_cell};
use crate::process::cpu_time_of_children;
use crate::report::{Report, Target};
use crate::run::{BoxError, Run};

const MAX_ROUNDS: u32 = 3;
const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The README's first program, with rslock.
const RSLOCK_PROGRAM: &str = r#"
#[tokio::main]
async fn main() -> Result<(), rslock::LockError> {
    let manager = rslock::LockManager::new(vec!["redis://127.0.0.1/"]);
    let lock = manager.lock("lock:orders:42", std::time::Duration::from_secs(30)).await?;
    println!("processing order 42");
    manager.unlock(&lock).await;
    Ok(())
}
"#;

/// A package outside the workspace, which uses one library.
struct Program {
    directory: TempDir,
    source: String,
    /// The crates that implement the lock and talk to the server.
    library: &'static [&'static str],
}

/// CPU times in seconds.
struct Times {
    user_crate: f64,
    library: f64,
}

impl Program {
    fn new(
        dependency: &str,
        library: &'static [&'static str],
        source: &str,
    ) -> Result<Self, BoxError> {
        let directory = tempfile::tempdir()?;
        let manifest = format!(
            "[package]\nname = 'program'\nedition = '2024'\n\
             [dependencies]\n{dependency}\n\
             tokio = {{ version = '1', features = ['macros', 'rt-multi-thread', 'time'] }}\n\
             [profile.release]\nstrip = true\n"
        );
        let root = directory.path();
        fs::write(root.join("Cargo.toml"), manifest)?;
        fs::copy(
            Path::new(WORKSPACE).join("Cargo.lock"),
            root.join("Cargo.lock"),
        )?;
        fs::create_dir(root.join("src"))?;
        let program = Self {
            directory,
            source: source.to_owned(),
            library,
        };
        program.write_source()?;
        program.cargo(&["build"])?;
        program.cargo(&["build", "--release"])?;
        Ok(program)
    }

    fn write_source(&self) -> Result<(), BoxError> {
        Ok(fs::write(
            self.directory.path().join("src/main.rs"),
            &self.source,
        )?)
    }

    /// Runs cargo, and returns its CPU time in seconds.
    fn cargo(&self, arguments: &[&str]) -> Result<f64, BoxError> {
        let before = cpu_time_of_children()?;
        let output = Command::new("cargo")
            .args(arguments)
            .current_dir(&self.directory)
            .env_remove("CARGO_TARGET_DIR")
            // Cargo never compiles a dependency from a registry incrementally.
            .env("CARGO_INCREMENTAL", "0")
            .output()?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into());
        }
        Ok(cpu_time_of_children()? - before)
    }

    fn time_builds(&self) -> Result<Times, BoxError> {
        self.write_source()?;
        let user_crate = self.cargo(&["build", "--release"])?;
        let packages = self.library.iter().flat_map(|name| ["--package", name]);
        let packages: Vec<_> = packages.collect();
        self.cargo(&[&["clean"], &packages[..]].concat())?;
        // Selecting only the library would change the features of its dependencies.
        let with_user_crate = self.cargo(&["build"])?;
        self.write_source()?;
        let library = with_user_crate - self.cargo(&["build"])?;
        Ok(Times {
            user_crate,
            library,
        })
    }

    fn megabytes(&self) -> Result<f64, BoxError> {
        let binary = self.directory.path().join("target/release/program");
        Ok(fs::metadata(binary)?.len() as f64 / 1e6)
    }
}

fn first_program_of_readme() -> Result<String, BoxError> {
    let readme = fs::read_to_string(Path::new(WORKSPACE).join("README.md"))?;
    let mut blocks = readme.split("```");
    let program = blocks.find_map(|block| block.strip_prefix("rust\n"));
    Ok(program.ok_or("the README has no program")?.to_owned())
}

/// Builds the README's first program with Leasehold and with rslock.
pub(crate) fn measure(run: &Run, report: &mut Report) -> Result<(), BoxError> {
    let leasehold = format!(
        "leasehold = {{ path = '{WORKSPACE}/leasehold', default-features = false, features = ['blocking'] }}"
    );
    let rslock = "rslock = { version = '0.10', features = ['tokio-comp'] }";
    let ours = Program::new(&leasehold, &["leasehold"], &first_program_of_readme()?)?;
    let theirs = Program::new(rslock, &["rslock", "redis"], RSLOCK_PROGRAM)?;
    let mut our_times = vec![];
    let mut their_times = vec![];
    for _ in 0..run.rounds.min(MAX_ROUNDS) {
        our_times.push(ours.time_builds()?);
        their_times.push(theirs.time_builds()?);
    }

    let caption = "The README's first program, without TLS. The times are CPU time.";
    report.table(
        "Build time and size",
        caption,
        "Measurement",
        &["Leasehold", "rslock"],
    );
    let both = |time: fn(&Times) -> f64| [column(&our_times, time), column(&their_times, time)];
    let user_crate = both(|times| times.user_crate);
    let cells = |times: &[Vec<f64>; 2]| times.each_ref().map(|rounds| spread_cell(rounds));
    report.row(
        "Each release build of the user's crate (s)",
        &cells(&user_crate),
    );
    report.row(
        "The library's debug build (s)",
        &cells(&both(|times| times.library)),
    );
    let sizes = [ours.megabytes()?, theirs.megabytes()?];
    report.row("The stripped program (MB)", &sizes.map(figure));
    report.target(
        "The user's crate: build time / rslock",
        Target::AtMost(0.5),
        &ratios(&user_crate[0], &user_crate[1]),
    );
    Ok(())
}
