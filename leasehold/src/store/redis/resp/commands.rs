//! Encodes commands.

use smallvec::SmallVec;

/// A lock request with a name of up to about 100 bytes needs no allocation.
const INLINE_BYTES: usize = 384;

/// Any number of encoded commands. It has no `Debug`, because an argument can be a password.
#[derive(Clone, Default)]
pub(crate) struct Commands {
    bytes: SmallVec<[u8; INLINE_BYTES]>,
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
        self.args += 1;
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(self.args).as_bytes();
        let end = self.args_at + digits.len();
        if self.bytes[end - 1] == b'\r' {
            // The number has gained a digit.
            self.bytes.insert(self.args_at, 0);
        }
        self.bytes[self.args_at..end].copy_from_slice(digits);
        self.write(arg.as_ref());
        self
    }

    pub(crate) fn args(&mut self, args: &[impl AsRef<[u8]>]) -> &mut Self {
        args.iter().fold(self, Self::arg)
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

    fn write(&mut self, word: &[u8]) {
        self.write_length(b'$', word.len());
        self.write_line(word);
    }

    fn write_length(&mut self, marker: u8, length: usize) {
        self.bytes.push(marker);
        self.write_line(itoa::Buffer::new().format(length).as_bytes());
    }

    fn write_line(&mut self, line: &[u8]) {
        self.bytes.extend_from_slice(line);
        self.bytes.push(b'\r');
        self.bytes.push(b'\n');
    }
}

/// Returns the words of each command in `encoded`, which must come from [`Commands::as_bytes`].
pub(crate) fn split(mut encoded: &[u8]) -> impl Iterator<Item = SmallVec<[&[u8]; 8]>> {
    std::iter::from_fn(move || {
        let mut words = SmallVec::new();
        for _ in 0..take_length(&mut encoded)? {
            let length = take_length(&mut encoded)?;
            words.push(&encoded[..length]);
            encoded = &encoded[length + 2..];
        }
        Some(words)
    })
}

fn take_length(encoded: &mut &[u8]) -> Option<usize> {
    let end = encoded.iter().position(|&byte| byte == b'\r')?;
    let digits = encoded[1..end].iter();
    *encoded = &encoded[end + 2..];
    Some(digits.fold(0, |length, digit| length * 10 + usize::from(digit - b'0')))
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
