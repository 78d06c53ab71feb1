//! Shrinks a failing sequence of steps.

/// The index of the step that failed, and the reason.
pub(crate) type Failure = (usize, String);

/// Runs `steps`. If that fails, removes every step that the failure does not need, and panics.
pub(crate) async fn assert_passes<S: Clone + std::fmt::Debug>(
    context: &str,
    mut steps: Vec<S>,
    mut run: impl AsyncFnMut(&[S]) -> Result<(), Failure>,
) {
    let Err((number, mut reason)) = run(&steps).await else {
        return;
    };
    eprintln!(
        "{reason}\nwith {context}\nat {:?}; shrinking",
        steps[number]
    );
    steps.truncate(number + 1);
    let mut at = number;
    while at > 0 {
        at -= 1;
        let mut fewer = steps.clone();
        fewer.remove(at);
        if let Err((number, found)) = run(&fewer).await {
            fewer.truncate(number + 1);
            at = at.min(number);
            (steps, reason) = (fewer, found);
        }
    }
    let steps: Vec<_> = steps.iter().map(|step| format!("{step:?}")).collect();
    panic!("{reason}\nwith {context}\nafter\n{}", steps.join("\n"));
}
