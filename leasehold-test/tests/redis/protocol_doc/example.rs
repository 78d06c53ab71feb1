//! Compares an example from the document with a server, step by step.

use std::collections::VecDeque;

use leasehold_test::Server;
use leasehold_test::server::query;
use leasehold_test::tolerant::raw_config;
use redis::aio::MultiplexedConnection;
use redis::{PushInfo, PushKind, Value};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::protocol_doc::document::Section;
use crate::protocol_doc::fixture::{A, B, C, ForeignClient};

/// The tolerance for times, in ms.
const TOLERANCE: u64 = 4_000;
/// Larger numbers are timestamps, smaller ones durations.
const MIN_TIMESTAMP: i64 = 1_000_000_000_000;
/// The channel of the marker that ends a step's messages.
const END_OF_STEP: &str = "the end of the step";

/// A step of an example: its description and the expected server state.
#[derive(Default)]
struct Step {
    description: String,
    published: Vec<String>,
    /// Commands, and the lines of their replies.
    shown: Vec<(String, Vec<String>)>,
}

fn steps(example: &str) -> VecDeque<Step> {
    let mut steps = VecDeque::new();
    for line in example.lines().filter(|line| !line.is_empty()) {
        if let Some(published) = line.strip_prefix("# published: ") {
            let step: &mut Step = steps.back_mut().unwrap();
            step.published.push(published.to_owned());
        } else if let Some(description) = line.strip_prefix("# ") {
            let description = description.to_owned();
            steps.push_back(Step {
                description,
                ..Step::default()
            });
        } else if let Some(command) = line.strip_prefix("> ") {
            let shown = &mut steps.back_mut().unwrap().shown;
            shown.push((command.to_owned(), vec![]));
        } else {
            let (_, reply) = steps.back_mut().unwrap().shown.last_mut().unwrap();
            reply.push(line.to_owned());
        }
    }
    steps
}

pub(crate) struct Example {
    steps: VecDeque<Step>,
    pub(crate) server: Server,
    pub(crate) foreign: ForeignClient,
    /// The current time in the document and on the server.
    now: (i64, i64),
    messages: UnboundedReceiver<PushInfo>,
    connection: MultiplexedConnection,
}

impl Example {
    pub(crate) async fn begin(section: &Section) -> Self {
        let server = Server::start().await;
        let (push, messages) = unbounded_channel();
        let client = redis::Client::open(format!("{}?protocol=resp3", server.url())).unwrap();
        let config = raw_config().set_push_sender(push);
        let connection = client.get_multiplexed_async_connection_with_config(&config);
        let mut connection = connection.await.unwrap();
        connection.psubscribe("*").await.unwrap();
        Self {
            steps: steps(section.example()),
            foreign: ForeignClient::of(&server).await,
            server,
            now: (0, 0),
            messages,
            connection,
        }
    }

    /// Compares the next step with the server. `description` is the step's text with an `N` for
    /// each variable number. Returns those numbers.
    pub(crate) async fn check_step(&mut self, description: &str) -> Vec<i64> {
        let step = self.steps.pop_front().unwrap();
        let (template, numbers) = extract_numbers(&step.description);
        assert_eq!(template, description, "the document describes another step");
        if template.ends_with("now is N") {
            let (seconds, micros): (i64, i64) = self.server.query(&["TIME"]).await;
            self.now = (*numbers.last().unwrap(), seconds * 1000 + micros / 1000);
        }
        assert_eq!(self.published().await, step.published, "{description}");
        for (command, shown) in step.shown {
            let words: Vec<_> = command.split(' ').map(with_ids).collect();
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            // Do not use the subscriber's connection: it returns RESP3 replies.
            let reply: Value = self.server.query(&words).await;
            let found = with_letters(&lines(&reply).join("\n"));
            self.assert_alike(&shown.join("\n"), &found, &command);
        }
        numbers
    }

    /// Asserts that the example has no unchecked steps.
    pub(crate) fn finish(self) {
        let left: Vec<_> = self
            .steps
            .into_iter()
            .map(|step| step.description)
            .collect();
        assert_eq!(left, [""; 0], "no test runs these steps");
    }

    /// Asserts that two strings are equal, except for times within the tolerance.
    fn assert_alike(&self, shown: &str, found: &str, what: &str) {
        let (text, numbers) = extract_numbers(shown);
        let (found_text, found_numbers) = extract_numbers(found);
        assert_eq!(text, found_text, "{what}");
        for (shown, found) in numbers.into_iter().zip(found_numbers) {
            match shown < MIN_TIMESTAMP {
                true => assert_near(shown, found),
                false => assert_near(shown - self.now.0, found - self.now.1),
            }
        }
    }

    /// Returns the payloads and channels published since the last step.
    async fn published(&mut self) -> Vec<String> {
        let _: u64 = query(&mut self.connection, &["PUBLISH", END_OF_STEP, ""]).await;
        let mut published = vec![];
        loop {
            let push = self.messages.recv().await.unwrap();
            if push.kind != PushKind::PMessage {
                continue;
            }
            let [_, channel, payload] = &push.data[..] else {
                unreachable!("a message has three parts: {push:?}");
            };
            let [channel, payload] = [channel, payload].map(|part| text(part).unwrap());
            if channel == END_OF_STEP {
                return published;
            }
            published.push(with_letters(&format!("{payload} on {channel}")));
        }
    }
}

pub(crate) fn assert_near(shown: i64, found: i64) {
    assert!(shown.abs_diff(found) <= TOLERANCE, "{shown} and {found}");
}

/// Expands the letters that the document uses for hold IDs.
fn with_ids(word: &str) -> String {
    let id = |part| match part {
        "A" => A,
        "B" => B,
        "C" => C,
        other => other,
    };
    word.split(':').map(id).collect::<Vec<_>>().join(":")
}

fn with_letters(text: &str) -> String {
    text.replace(A, "A").replace(B, "B").replace(C, "C")
}

/// Replaces each standalone number of four or more digits with `N`. Returns the result and those
/// numbers.
fn extract_numbers(text: &str) -> (String, Vec<i64>) {
    let (mut template, mut numbers) = (String::new(), vec![]);
    for word in text.split_inclusive(|c: char| !c.is_alphanumeric() && !r"-\".contains(c)) {
        let end = word.trim_end_matches(|c: char| !c.is_ascii_digit()).len();
        let (digits, rest) = word.split_at(end);
        match digits.parse() {
            Ok(number) if end >= 4 => {
                numbers.push(number);
                template.extend(["N", rest]);
            }
            _ => template.push_str(word),
        }
    }
    (template, numbers)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => None,
    }
}

/// Formats a reply as `redis-cli` does.
fn lines(reply: &Value) -> Vec<String> {
    match reply {
        Value::Int(number) => vec![format!("(integer) {number}")],
        Value::Array(items) if items.is_empty() => vec!["(empty array)".to_owned()],
        Value::Array(items) => {
            let items = (1..).zip(items.iter().flat_map(lines));
            items.map(|(at, line)| format!("{at}) {line}")).collect()
        }
        Value::BulkString(bytes) => vec![format!("\"{}\"", quoted(bytes))],
        other => unreachable!("the document has no such reply: {other:?}"),
    }
}

fn quoted(bytes: &[u8]) -> String {
    let quoted = |&byte: &u8| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(byte)),
        b' '..=b'~' => char::from(byte).to_string(),
        b'\n' => r"\n".to_owned(),
        b'\r' => r"\r".to_owned(),
        b'\t' => r"\t".to_owned(),
        7 => r"\a".to_owned(),
        8 => r"\b".to_owned(),
        _ => format!("\\x{byte:02x}"),
    };
    bytes.iter().map(quoted).collect()
}
