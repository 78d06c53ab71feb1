//! An example of the page, step by step beside a server.

use std::collections::VecDeque;

use leasehold_test::Server;
use leasehold_test::server::ask;
use redis::aio::MultiplexedConnection;
use redis::{PushInfo, PushKind, Value};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{A, B, C, Stranger};
use crate::support::raw_config;

/// By how much a time may differ from the one on the page, in ms.
const SLACK: u64 = 4_000;
/// What is later is a moment, and not how long something lasts.
const MOMENT: i64 = 1_000_000_000_000;
/// Ends what was published in a step.
const END: &str = "the end of the step";

/// A sentence of the page about what was done, and what the server had then.
#[derive(Default)]
struct Step {
    says: String,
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
        } else if let Some(says) = line.strip_prefix("# ") {
            let says = says.to_owned();
            steps.push_back(Step {
                says,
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
    pub(crate) stranger: Stranger,
    /// The time of day on the page, and here.
    now: (i64, i64),
    heard: UnboundedReceiver<PushInfo>,
    connection: MultiplexedConnection,
}

impl Example {
    pub(crate) async fn begin(section: &Section) -> Self {
        let server = Server::start().await;
        let (push, heard) = unbounded_channel();
        let client = redis::Client::open(format!("{}?protocol=resp3", server.url())).unwrap();
        let config = raw_config().set_push_sender(push);
        let connection = client.get_multiplexed_async_connection_with_config(&config);
        let mut connection = connection.await.unwrap();
        connection.psubscribe("*").await.unwrap();
        Self {
            steps: steps(section.example()),
            stranger: Stranger::of(&server).await,
            server,
            now: (0, 0),
            heard,
            connection,
        }
    }

    /// Compares the next step with the server. The page says this of it, with an `N` for each
    /// number that varies; these numbers are returned.
    pub(crate) async fn shows(&mut self, says: &str) -> Vec<i64> {
        let step = self.steps.pop_front().unwrap();
        let (said, numbers) = apart(&step.says);
        assert_eq!(said, says, "the page tells of another step");
        if said.ends_with("now is N") {
            let (seconds, micros): (i64, i64) = self.server.query(&["TIME"]).await;
            self.now = (*numbers.last().unwrap(), seconds * 1000 + micros / 1000);
        }
        assert_eq!(self.published().await, step.published, "{says}");
        for (command, shown) in step.shown {
            let words: Vec<_> = command.split(' ').map(with_ids).collect();
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            // Not over the connection that listens: its replies have the forms of another protocol.
            let reply: Value = self.server.query(&words).await;
            let found = with_letters(&lines(&reply).join("\n"));
            self.is_alike(&shown.join("\n"), &found, &command);
        }
        numbers
    }

    /// The page shows no more than was done.
    pub(crate) fn ends(self) {
        let left: Vec<_> = self.steps.into_iter().map(|step| step.says).collect();
        assert_eq!(left, [""; 0], "no test does these steps");
    }

    /// Whether two texts differ in nothing but in times, and in those little.
    fn is_alike(&self, shown: &str, found: &str, what: &str) {
        let (text, numbers) = apart(shown);
        let (found_text, found_numbers) = apart(found);
        assert_eq!(text, found_text, "{what}");
        for (shown, found) in numbers.into_iter().zip(found_numbers) {
            match shown < MOMENT {
                true => is_near(shown, found),
                false => is_near(shown - self.now.0, found - self.now.1),
            }
        }
    }

    /// What was published since the last step: payloads and channels.
    async fn published(&mut self) -> Vec<String> {
        let _: u64 = ask(&mut self.connection, &["PUBLISH", END, ""]).await;
        let mut published = vec![];
        loop {
            let push = self.heard.recv().await.unwrap();
            if push.kind != PushKind::PMessage {
                continue;
            }
            let [_, channel, payload] = &push.data[..] else {
                unreachable!("a message has three parts: {push:?}");
            };
            let [channel, payload] = [channel, payload].map(|part| text(part).unwrap());
            if channel == END {
                return published;
            }
            published.push(with_letters(&format!("{payload} on {channel}")));
        }
    }
}

pub(crate) fn is_near(shown: i64, found: i64) {
    assert!(shown.abs_diff(found) <= SLACK, "{shown} and {found}");
}

/// The page writes letters for hold ids.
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

/// A text with an `N` for each number of four digits or more, and these numbers. All others, and
/// parts of words, stay as they are.
fn apart(text: &str) -> (String, Vec<i64>) {
    let (mut said, mut numbers) = (String::new(), vec![]);
    for word in text.split_inclusive(|c: char| !c.is_alphanumeric() && !r"-\".contains(c)) {
        let end = word.trim_end_matches(|c: char| !c.is_ascii_digit()).len();
        let (digits, rest) = word.split_at(end);
        match digits.parse() {
            Ok(number) if end >= 4 => {
                numbers.push(number);
                said.extend(["N", rest]);
            }
            _ => said.push_str(word),
        }
    }
    (said, numbers)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        _ => None,
    }
}

/// A reply as `redis-cli` shows it.
fn lines(reply: &Value) -> Vec<String> {
    match reply {
        Value::Int(number) => vec![format!("(integer) {number}")],
        Value::Array(items) if items.is_empty() => vec!["(empty array)".to_owned()],
        Value::Array(items) => {
            let items = (1..).zip(items.iter().flat_map(lines));
            items.map(|(at, line)| format!("{at}) {line}")).collect()
        }
        Value::BulkString(bytes) => vec![format!("\"{}\"", quoted(bytes))],
        other => unreachable!("the page has no such reply: {other:?}"),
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
