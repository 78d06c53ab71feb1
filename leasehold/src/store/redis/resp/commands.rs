//! Encodes commands.

use std::cell::Cell;

/// A thread keeps no larger buffer than this for its next request.
const MAX_SPARE_BYTES: usize = 4096;
const DIGITS: &[u8; 10] = b"0123456789";

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Any number of encoded commands. It has no `Debug`, because an argument can be a password.
#[derive(Clone, Default)]
pub(crate) struct Commands {
    bytes: Vec<u8>,
    count: usize,
    /// The number of arguments of the last command, including its name.
    args: usize,
    /// Where that number is in `bytes`.
    args_at: usize,
}

/// Encodes one command.
pub(crate) fn cmd(words: &[&str]) -> Commands {
    let mut command = Commands::default();
    command.cmd(words);
    command
}

impl Commands {
    /// Calls `call` with no commands, in a buffer that the thread reuses.
    pub(crate) fn with_spare<T>(call: impl FnOnce(&mut Self) -> T) -> T {
        // A guard can be dropped while its thread exits.
        let bytes = SPARE.try_with(Cell::take).unwrap_or_default();
        let mut commands = Self {
            bytes,
            ..Self::default()
        };
        let result = call(&mut commands);
        if commands.bytes.capacity() <= MAX_SPARE_BYTES {
            commands.clear();
            let _ = SPARE.try_with(|spare| spare.set(commands.bytes));
        }
        result
    }

    /// Starts another command with these words.
    pub(crate) fn cmd(&mut self, words: &[impl AsRef<[u8]>]) -> &mut Self {
        self.count += 1;
        self.args = words.len();
        self.args_at = self.bytes.len() + 1;
        self.write_length(b'*', words.len());
        words.iter().for_each(|word| self.write(word.as_ref()));
        self
    }

    /// Adds an argument to the last command.
    pub(crate) fn arg(&mut self, arg: impl AsRef<[u8]>) -> &mut Self {
        self.count_args(1);
        self.write(arg.as_ref());
        self
    }

    /// Adds arguments that are already encoded.
    pub(crate) fn copy_args(&mut self, args: Words<'_>) {
        self.count_args(args.count);
        self.bytes.extend_from_slice(args.encoded);
    }

    pub(crate) fn args(&mut self, args: &[impl AsRef<[u8]>]) -> &mut Self {
        self.count_args(args.len());
        args.iter().for_each(|arg| self.write(arg.as_ref()));
        self
    }

    pub(crate) fn number(&mut self, number: impl itoa::Integer) -> &mut Self {
        self.arg(itoa::Buffer::new().format(number))
    }

    pub(crate) fn append(&mut self, other: &Self) -> &mut Self {
        split(other.as_bytes()).fold(self, |all, words| all.cmd(&words))
    }

    /// Removes all commands, and keeps the buffer.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.count = 0;
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn count_args(&mut self, added: usize) {
        let before = digit_count(self.args);
        self.args += added;
        let digits = digit_count(self.args);
        for _ in before..digits {
            self.bytes.insert(self.args_at, 0);
        }
        fill_digits(&mut self.bytes[self.args_at..][..digits], self.args);
    }

    fn write(&mut self, word: &[u8]) {
        self.write_length(b'$', word.len());
        self.bytes.extend_from_slice(word);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn write_length(&mut self, marker: u8, length: usize) {
        // Copies of a constant size need no function call.
        let digit = |place: usize| DIGITS[length / place % 10];
        match length {
            0..10 => self
                .bytes
                .extend_from_slice(&[marker, digit(1), b'\r', b'\n']),
            10..100 => self
                .bytes
                .extend_from_slice(&[marker, digit(10), digit(1), b'\r', b'\n']),
            _ => {
                self.bytes.push(marker);
                self.bytes
                    .extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
                self.bytes.extend_from_slice(b"\r\n");
            }
        }
    }
}

fn digit_count(number: usize) -> usize {
    number.max(1).ilog10() as usize + 1
}

fn fill_digits(digits: &mut [u8], mut number: usize) {
    for digit in digits.iter_mut().rev() {
        *digit = DIGITS[number % 10];
        number /= 10;
    }
}

/// The remaining words of a command that [`Commands`] has encoded.
#[derive(Clone)]
pub(crate) struct Words<'a> {
    count: usize,
    encoded: &'a [u8],
}

impl<'a> Words<'a> {
    pub(crate) fn new(mut encoded: &'a [u8]) -> Self {
        let count = take_length(&mut encoded).unwrap_or(0);
        Self { count, encoded }
    }
}

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.count = self.count.checked_sub(1)?;
        let length = take_length(&mut self.encoded)?;
        Some(&self.encoded.split_off(..length + 2)?[..length])
    }
}

/// Returns the words of each command in `encoded`, which must come from [`Commands::as_bytes`].
pub(crate) fn split(mut encoded: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    std::iter::from_fn(move || {
        let mut words = Words::new(encoded);
        let command = (words.count > 0).then(|| words.by_ref().collect());
        encoded = words.encoded;
        command
    })
}

fn take_length(encoded: &mut &[u8]) -> Option<usize> {
    let end = encoded.iter().position(|&byte| byte == b'\r')?;
    let length = parse_digits(&encoded[1..end]);
    *encoded = &encoded[end + 2..];
    Some(length)
}

/// Parses a number that [`Commands`] has encoded.
pub(crate) fn parse_digits(digits: &[u8]) -> usize {
    (digits.iter()).fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_counts_any_number_of_arguments() {
        let mut commands = cmd(&["PING"]);
        commands.cmd(&[""]);
        for count in 2..=101 {
            commands.arg("\r\n");
            let args = "$2\r\n\r\n\r\n".repeat(count - 1);
            let expected = format!("*1\r\n$4\r\nPING\r\n*{count}\r\n$0\r\n\r\n{args}");
            assert_eq!(commands.as_bytes(), expected.as_bytes());
            let lengths = split(commands.as_bytes()).map(|words| words.len());
            assert!(lengths.eq([1, count]));
        }
    }
}
