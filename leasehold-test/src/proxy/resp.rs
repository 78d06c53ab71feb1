//! Splits a stream into RESP frames, which keep their original bytes, and inspects them.

use bytes::{Buf, Bytes, BytesMut};
use resp_rs::ParseError;
use resp_rs::resp3::{Frame, parse_frame};

/// Removes the first frame from `buffer`, or returns `None` if it is incomplete.
pub(super) fn take_frame(buffer: &mut BytesMut) -> Option<Vec<u8>> {
    let input = std::mem::take(buffer).freeze();
    let length = frame_length(&input);
    // Nothing else refers to the input, so this copies nothing.
    *buffer = input.into();
    let frame = buffer[..length?].to_vec();
    buffer.advance(frame.len());
    Some(frame)
}

fn frame_length(input: &Bytes) -> Option<usize> {
    match parse_frame(input.clone()) {
        // An attribute precedes the value that it describes.
        Ok((Frame::Attribute(_), rest)) => Some(input.len() - rest.len() + frame_length(&rest)?),
        Ok((_, rest)) => Some(input.len() - rest.len()),
        Err(ParseError::Incomplete) => None,
        // Anything else, such as an inline command, is forwarded line by line.
        Err(_) => Some(input.windows(2).position(|pair| pair == b"\r\n")? + 2),
    }
}

/// Returns the arguments of a request, which is an array of bulk strings.
pub(super) fn args(request: &[u8]) -> Vec<String> {
    elements(request)
        .iter()
        .filter_map(Frame::as_bytes)
        .map(|arg| String::from_utf8_lossy(arg).into_owned())
        .collect()
}

/// Returns `true` if a frame from the server is a pub/sub message or an invalidation, not a reply.
pub(super) fn is_message(frame: &[u8]) -> bool {
    frame.first() == Some(&b'>') && starts_with_message_kind(frame)
}

/// Returns `true` if a frame is an array that has the form of a RESP2 pub/sub message.
pub(super) fn is_resp2_message(frame: &[u8]) -> bool {
    frame.first() == Some(&b'*') && starts_with_message_kind(frame)
}

fn starts_with_message_kind(frame: &[u8]) -> bool {
    matches!(
        elements(frame).first().and_then(Frame::as_str),
        Some("message" | "pmessage" | "smessage" | "invalidate")
    )
}

/// Returns the elements of an array or a push. Other frames have none.
fn elements(frame: &[u8]) -> Vec<Frame> {
    match parse_frame(Bytes::copy_from_slice(frame)) {
        Ok((Frame::Array(Some(elements)) | Frame::Push(elements), _)) => elements,
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_complete_only_with_its_last_byte() {
        for complete in [
            "+OK\r\n",
            ":-2\r\n",
            "$-1\r\n",
            "$0\r\n\r\n",
            "$4\r\n\r\n\r\n\r\n",
            "*0\r\n",
            "*-1\r\n",
            "*2\r\n*1\r\n:1\r\n$1\r\na\r\n",
            "%1\r\n+a\r\n*2\r\n:1\r\n:2\r\n",
            "|1\r\n+a\r\n:1\r\n+OK\r\n",
            ">3\r\n$9\r\nsubscribe\r\n$1\r\nx\r\n:1\r\n",
            "=7\r\ntxt:abc\r\n",
            "PING\r\n",
        ] {
            let mut buffer = BytesMut::new();
            for byte in complete.bytes() {
                assert_eq!(take_frame(&mut buffer), None, "{buffer:?} of {complete:?}");
                buffer.extend([byte]);
            }
            buffer.extend(b"+next\r\n");
            assert_eq!(
                take_frame(&mut buffer),
                Some(complete.into()),
                "{complete:?}"
            );
            assert_eq!(buffer, "+next\r\n");
        }
    }

    #[test]
    fn parses_the_arguments_of_a_request() {
        let request = b"*3\r\n$3\r\nSET\r\n$2\r\n\r\n\r\n$0\r\n\r\n";
        assert_eq!(args(request), ["SET", "\r\n", ""]);
    }

    #[test]
    fn a_published_message_is_not_a_reply() {
        let push =
            |kind: &str| format!(">3\r\n${}\r\n{kind}\r\n$1\r\nx\r\n$1\r\n0\r\n", kind.len());
        assert!(is_message(push("message").as_bytes()));
        assert!(!is_message(push("subscribe").as_bytes()));
        assert!(!is_message(b"$7\r\nmessage\r\n"));
    }
}
