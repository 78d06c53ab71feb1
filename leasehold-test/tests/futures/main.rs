//! The library's futures do not break the build of a program that nests, spawns or enlarges them.
//!
//! rustc caches what it has proved about a type, so each method gets a program of its own.

mod error_types;
mod generated_code;
mod methods;
mod rustc;

use methods::Method;

/// Far larger than any future of the library.
const WORK_SIZE: usize = 1 << 20;
/// rustc's default recursion limit allows fewer async functions than this.
const TOO_MANY_LAYERS: usize = 64;

const PRELUDE: &str = "
    use leasehold::{guard::*, *};
    fn any<T>() -> T { unimplemented!() }
";

/// Two steps of a build descend through nested futures. `cargo check` has only the first.
const IS_SEND: &str = "
    fn spawn<A, F: Future + Send + 'static>(_: fn(A) -> F) {}
    fn main() { spawn(task) }
";
const HAS_SIZE: &str = "
    const fn size<A, F>(_: fn(A) -> F) -> usize { size_of::<F>() }
    const _: () = assert!(size(task) < 2 * WORK_SIZE, \"stores its work twice\");
";

/// Checks `requirement` for a task that calls `method` below `layers` async functions.
fn check_nested(method: &Method, layers: usize, requirement: &str) -> Result<(), String> {
    let Method { receiver, call } = method;
    let layer = |number| {
        format!(
            "async fn layer{}(it: {receiver}) {{ layer{number}(it).await }}\n",
            number + 1
        )
    };
    let outer: String = (0..layers).map(layer).collect();
    rustc::check(&format!(
        "{PRELUDE}
        const WORK_SIZE: usize = {WORK_SIZE};
        macro_rules! work {{
            ($output:ty) => {{{{
                let buffer = [0_u8; WORK_SIZE];
                std::future::pending::<()>().await;
                std::hint::black_box(&buffer);
                any::<$output>()
            }}}};
        }}
        async fn layer0(mut it: {receiver}) {{ {call}.await; }}
        {outer}
        use layer{layers} as task;
        {requirement}"
    ))
}

/// Asserts that each method meets `requirement` below as many layers as a query of redis-rs, less two.
fn assert_nests_like_a_query(requirement: &str) {
    let methods = methods::all();
    let most_layers = |method| {
        let counts = Vec::from_iter(1..TOO_MANY_LAYERS);
        counts.partition_point(|layers| check_nested(method, *layers, requirement).is_ok())
    };
    let query = Method {
        receiver: "redis::aio::MultiplexedConnection".to_owned(),
        call: "redis::cmd(\"PING\").query_async::<()>(&mut it)".to_owned(),
    };
    let control = most_layers(&query);
    assert!(control > 20, "redis-rs fits below only {control} layers");
    assert!(
        methods.len() > 190,
        "only {} methods were found",
        methods.len()
    );
    let mut failures = String::new();
    for method in &methods {
        if let Err(errors) = check_nested(method, control - 2, requirement) {
            let Method { receiver, call } = method;
            let error = errors.lines().next().unwrap_or_default();
            failures += &format!(
                "{receiver}: {call}: {} layers: {error}\n",
                most_layers(method)
            );
        }
    }
    assert!(
        failures.is_empty(),
        "redis-rs fits below {control} layers:\n{failures}"
    );
}

#[test]
fn every_future_can_be_spawned_from_deeply_nested_code() {
    assert_nests_like_a_query(IS_SEND);
}

#[test]
fn every_future_has_a_size_in_deeply_nested_code_and_stores_its_work_once() {
    assert_nests_like_a_query(HAS_SIZE);
}

#[test]
fn work_needs_to_be_neither_send_nor_static() {
    let mut program = PRELUDE.to_owned();
    for (index, Method { receiver, call }) in methods::all().iter().enumerate() {
        program += &format!(
            "async fn call{index}(mut it: {receiver}, local: &std::rc::Rc<()>) {{
                macro_rules! work {{ ($output:ty) => {{ (local.clone(), any::<$output>()).1 }} }}
                {call}.await;
            }}"
        );
    }
    rustc::check(&program).unwrap();
}

#[test]
fn a_closure_that_only_loops_gets_a_diagnostic_with_the_fix() {
    let leader = |work| {
        format!("{PRELUDE} fn lead(it: Election) {{ it.run_until(\"\", async {{}}, {work}); }}")
    };
    let errors = rustc::check(&leader("async |_| loop {}")).unwrap_err();
    assert!(errors.contains("-> () { loop {"), "{errors}");
    rustc::check(&leader("async |_| -> () { loop {} }")).unwrap();
}
