//! A decoded reply.

/// The rest of a longer error reply is dropped. Only a blob error can be that long.
const MAX_ERROR_LEN: usize = resp_rs::resp3::MAX_LINE_LENGTH;

/// A reply or push. Types that differ only between RESP2 and RESP3 share a variant, except maps.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Nil,
    Okay,
    Int(i64),
    /// Any string but `+OK`, or a number that is no 64-bit integer.
    Bytes(Vec<u8>),
    Array(Vec<Self>),
    Map(Vec<(Self, Self)>),
    Push(Vec<Self>),
    ServerError(ServerError),
}

/// An error reply. It may quote the command's arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServerError(String);

impl ServerError {
    pub(crate) fn new(text: impl AsRef<[u8]>) -> Self {
        let text = text.as_ref();
        let start = &text[..text.len().min(MAX_ERROR_LEN)];
        Self(String::from_utf8_lossy(start).into_owned())
    }

    /// Returns the first word.
    pub(crate) fn code(&self) -> &str {
        self.0.split_once(' ').map_or(&self.0, |(code, _)| code)
    }

    /// Returns the text after the code.
    pub(crate) fn details(&self) -> &str {
        self.0.split_once(' ').map_or("", |(_, details)| details)
    }
}
