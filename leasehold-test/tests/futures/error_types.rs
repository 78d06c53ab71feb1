//! The examples that handle a lost lock compile with the error types of real programs.

use crate::rustc;

const PAGES: [&str; 3] = [
    include_str!("../../../README.md"),
    include_str!("../../../leasehold/src/manual/leases_and_loss.md"),
    include_str!("../../../leasehold/src/manual/migrating.md"),
];

const GENERAL_ERRORS: [&str; 2] = ["anyhow::Error", "Box<dyn std::error::Error>"];
const APP_ERROR: &str = "
    enum AppError { Lock(leasehold::Error) }
    impl From<leasehold::Error> for AppError {
        fn from(error: leasehold::Error) -> Self { Self::Lock(error) }
    }
";

#[test]
fn the_first_example_of_each_page_compiles_with_any_error_type() {
    for page in PAGES {
        let block = page.split("```").nth(1).expect("the page has an example");
        let (_, example) = block.split_once('\n').expect("the example has code");
        assert!(example.contains("Canceled(loss)"), "{example}");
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
