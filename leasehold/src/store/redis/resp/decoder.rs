//! Decodes a stream of replies with `resp-rs`.

use std::io;
use std::pin::pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use resp_rs::ParseError;
use resp_rs::resp3::{Frame, parse_frame};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::aggregates::{Aggregates, Header};
use super::value::{ServerError, Value};

/// A larger reply fails the connection.
const MAX_REPLY_BYTES: usize = 64 << 20;
const READ_BYTES: usize = 8 << 10;
/// A larger buffer is freed once it is empty.
const MAX_IDLE_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Decoder {
    buffer: BytesMut,
    received: u64,
    aggregates: Aggregates,
    /// How many bytes of an incomplete reply have left the buffer.
    consumed: usize,
}

impl Decoder {
    /// Passes each value that has arrived to `receive`. Is ready only once the stream has failed.
    pub(crate) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
        mut receive: impl FnMut(Value) -> io::Result<()>,
    ) -> Poll<io::Error> {
        loop {
            let before = self.buffer.len();
            let filled = self.poll_fill(context, stream);
            self.received += (self.buffer.len() - before) as u64;
            if self.buffer.len() > before
                && let Err(error) = self.decode(&mut receive)
            {
                return Poll::Ready(error);
            }
            if let Err(error) = std::task::ready!(filled) {
                return Poll::Ready(error);
            }
        }
    }

    /// Returns how many bytes have arrived in total.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Reads until the buffer has reached its limit.
    fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Poll<io::Result<()>> {
        // The limit grows only for a long reply, and not for a burst of short ones.
        let limit = (self.buffer.len() * 2).clamp(MAX_IDLE_BYTES, MAX_REPLY_BYTES);
        while let room @ 1.. = limit - self.buffer.len() {
            self.buffer.reserve(READ_BYTES.min(room));
            let mut limited = stream.take(room as u64);
            if std::task::ready!(pin!(limited.read_buf(&mut self.buffer)).poll(context))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn decode(&mut self, receive: &mut impl FnMut(Value) -> io::Result<()>) -> io::Result<()> {
        let is_large = self.buffer.capacity() > MAX_IDLE_BYTES;
        let mut input = std::mem::take(&mut self.buffer).freeze();
        while !input.is_empty() {
            let available = input.len();
            if self.aggregates.is_empty() {
                self.consumed = 0;
            }
            let is_incomplete = !self.decode_item(&mut input, receive)?;
            self.consumed += available - input.len();
            let unparsed = if is_incomplete { input.len() } else { 0 };
            if self.consumed + unparsed >= MAX_REPLY_BYTES {
                return Err(invalid("it is larger than 64 MiB"));
            } else if is_incomplete {
                break;
            }
        }
        if !(is_large && input.is_empty()) {
            // No value refers to the buffer, so this copies nothing.
            self.buffer = input.into();
        }
        Ok(())
    }

    /// Takes a header or a simple value from `input`. Returns `false` if that has not arrived whole.
    fn decode_item(
        &mut self,
        input: &mut Bytes,
        receive: &mut impl FnMut(Value) -> io::Result<()>,
    ) -> io::Result<bool> {
        if let Some((value, length)) = short_value(input) {
            input.advance(length);
            self.aggregates.add(value).map_or(Ok(()), receive)?;
            return Ok(true);
        } else if let Some((header, length)) = Header::parse(input) {
            input.advance(length);
            self.aggregates.open(header).map_err(invalid)?;
            return Ok(true);
        }
        let (frame, rest) = match parse_frame(input.clone()) {
            Ok(parsed) => parsed,
            Err(ParseError::Incomplete) => return Ok(false),
            Err(error) => return Err(invalid(error)),
        };
        // An empty `rest` would no longer own the buffer.
        input.advance(input.len() - rest.len());
        if !matches!(frame, Frame::Attribute(_))
            && let Some(reply) = self.aggregates.add(value(frame)?)
        {
            receive(reply)?;
        }
        Ok(true)
    }
}

/// Returns the value at the start of `input` and its length, if an acquire or a release usually gets
/// it. The general parser would update the buffer's reference count several times.
fn short_value(input: &[u8]) -> Option<(Value, usize)> {
    let number = |digit: &u8| i64::from(digit - b'0');
    match input {
        [b':', digit @ b'0'..=b'9', b'\r', b'\n', ..] => Some((Value::Int(number(digit)), 4)),
        [b':', b'-', digit @ b'1'..=b'9', b'\r', b'\n', ..] => {
            Some((Value::Int(-number(digit)), 5))
        }
        [b'+', b'O', b'K', b'\r', b'\n', ..] => Some((Value::Okay, 5)),
        [b'_', b'\r', b'\n', ..] => Some((Value::Nil, 3)),
        _ => None,
    }
}

/// Converts a frame that has no items. [`Header::parse`] handles all non-empty aggregates.
fn value(frame: Frame) -> io::Result<Value> {
    Ok(match frame {
        Frame::Null | Frame::BulkString(None) | Frame::Array(None) => Value::Nil,
        Frame::Integer(number) => Value::Int(number),
        Frame::Boolean(flag) => Value::Int(flag.into()),
        Frame::SimpleString(text) if text == "OK" => Value::Okay,
        Frame::SimpleString(text)
        | Frame::BulkString(Some(text))
        | Frame::BigNumber(text)
        | Frame::SpecialFloat(text) => Value::Bytes(text.to_vec()),
        Frame::Double(number) => Value::Bytes(number.to_string().into()),
        Frame::Error(text) | Frame::BlobError(text) => Value::ServerError(ServerError::new(text)),
        Frame::Array(Some(_)) | Frame::Set(_) => Value::Array(vec![]),
        Frame::Push(_) => Value::Push(vec![]),
        Frame::Map(_) => Value::Map(vec![]),
        other => match other.as_verbatim_string() {
            Some((_, text)) => Value::Bytes(text.to_vec()),
            None => return Err(invalid("streamed types are not supported")),
        },
    })
}

fn invalid(reason: impl std::fmt::Display) -> io::Error {
    let message = format!("cannot parse the server's reply: {reason}");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Decodes one reply, given without its last line ending.
#[cfg(test)]
pub(crate) fn parse(reply: &str) -> Value {
    let mut decoder = Decoder::default();
    decoder.buffer.extend(format!("{reply}\r\n").bytes());
    let mut decoded = None;
    let mut receive = |value| {
        decoded = Some(value);
        Ok(())
    };
    decoder.decode(&mut receive).unwrap();
    decoded.unwrap()
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    async fn read(mut stream: impl AsyncRead + Unpin) -> (Vec<Value>, io::Error) {
        let (mut decoder, mut values) = (Decoder::default(), vec![]);
        let mut receive = |value| {
            values.push(value);
            Ok(())
        };
        let error = poll_fn(|context| decoder.poll_read(context, &mut stream, &mut receive)).await;
        (values, error)
    }

    #[tokio::test]
    async fn the_replies_before_the_end_of_the_stream_are_delivered() {
        let (values, error) = read(&b"|1\r\n+a\r\n+b\r\n+OK\r\n=5\r\ntxt:x\r\n$-1\r\n:1"[..]).await;
        assert_eq!(values, [Value::Okay, Value::Bytes("x".into()), Value::Nil]);
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn a_burst_of_short_replies_is_decoded_before_all_of_it_is_read() {
        let burst = b":1\r\n".repeat(MAX_IDLE_BYTES);
        let (mut decoder, mut unread) = (Decoder::default(), &burst[..]);
        let stop = |_| Err(io::ErrorKind::Other.into());
        poll_fn(|context| decoder.poll_read(context, &mut unread, stop)).await;
        assert_eq!(burst.len() - unread.len(), MAX_IDLE_BYTES);
    }

    #[test]
    fn a_short_value_is_what_the_general_parser_returns() {
        let numbers = (-20..20).map(|number| format!(":{number}"));
        for line in numbers.chain(["+OK", "+OKAY", "_", ":-0", ":-", ":"].map(String::from)) {
            let whole = Bytes::from(format!("{line}\r\n:1\r\n"));
            for input in (0..=whole.len()).map(|end| whole.slice(..end)) {
                if let Some(short) = short_value(&input) {
                    let (frame, rest) = parse_frame(input.clone()).unwrap();
                    assert_eq!(short, (value(frame).unwrap(), input.len() - rest.len()));
                }
            }
        }
        assert_eq!(short_value(b":-4\r\n"), Some((Value::Int(-4), 5)));
    }

    #[test]
    fn aggregates_are_decoded_from_single_bytes_without_keeping_them() {
        let reply =
            b"*3\r\n%1\r\n+a\r\n~1\r\n_\r\n|1\r\n+b\r\n*1\r\n:2\r\n:3\r\n*0\r\n>1\r\n:4\r\n";
        let (mut decoder, mut values) = (Decoder::default(), vec![]);
        for byte in reply {
            decoder.buffer.extend([byte]);
            let mut receive = |value| {
                values.push(value);
                Ok(())
            };
            decoder.decode(&mut receive).unwrap();
            assert!(decoder.buffer.len() < 4, "{:?}", decoder.buffer);
        }
        let entry = (Value::Bytes("a".into()), Value::Array(vec![Value::Nil]));
        let items = vec![Value::Map(vec![entry]), Value::Int(3), Value::Array(vec![])];
        assert_eq!(
            values,
            [Value::Array(items), Value::Push(vec![Value::Int(4)])]
        );
    }

    #[tokio::test]
    async fn a_reply_that_is_too_large_or_too_deep_is_rejected() {
        let large = [&b"$500000000\r\n"[..], &vec![0; MAX_REPLY_BYTES]].concat();
        let item = [&b"$1048576\r\n"[..], &vec![0; 1 << 20], b"\r\n"].concat();
        for reply in [
            large,
            [b"*100\r\n".to_vec(), item.repeat(64)].concat(),
            b"*1\r\n".repeat(100_000),
            b"*9000000\r\n".to_vec(),
            b"*3000000\r\n%1000000\r\n".to_vec(),
        ] {
            assert_eq!(read(&reply[..]).await.1.kind(), io::ErrorKind::InvalidData);
        }
    }
}
