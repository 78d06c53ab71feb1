//! The examples that handle a lost lock compile with the error types of real programs.

use crate::rustc;

const README: &str = include_str!("../../../README.md");
const MIGRATING: &str = include_str!("../../../leasehold/src/manual/migrating.md");

const GENERAL_ERRORS: [&str; 2] = ["anyhow::Error", "Box<dyn std::error::Error>"];
const APP_ERROR: &str = "
    enum AppError { Lock(leasehold::Error) }
    impl From<leasehold::Error> for AppError {
        fn from(error: leasehold::Error) -> Self { Self::Lock(error) }
    }
";

fn rust_blocks(page: &str) -> impl Iterator<Item = &str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix("rust\n"))
}

#[test]
fn the_first_programs_compile_with_any_error_type() {
    let examples = Vec::from_iter(rust_blocks(README).chain(rust_blocks(MIGRATING).take(1)));
    assert_eq!(examples.len(), 3);
    assert!(examples[2].contains("Error::from(loss)"));
    for example in examples {
        assert!(example.contains("-> leasehold::Result<"), "{example}");
        let example = example.replace("leasehold::Result<", "AppResult<");
        for error in GENERAL_ERRORS.into_iter().chain(["AppError"]) {
            let program = format!("{example} {APP_ERROR} type AppResult<T> = Result<T, {error}>;");
            assert_eq!(rustc::check(&program), Ok(()), "{error}");
        }
    }
}

#[test]
fn a_loss_converts_into_general_error_types() {
    for error in GENERAL_ERRORS {
        let program = format!("fn convert(loss: leasehold::Loss) -> {error} {{ loss.into() }}");
        assert_eq!(rustc::check(&program), Ok(()));
    }
}
