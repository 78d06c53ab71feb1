//! Compile-time concatenation of Lua sources.

/// Like `concat!`, but accepts constants.
macro_rules! joined {
    ($($part:expr),+ $(,)?) => {{
        const PARTS: &[&str] = &[$($part),+];
        const TEXT: [u8; $crate::op::join::length(PARTS)] = $crate::op::join::join(PARTS);
        match str::from_utf8(&TEXT) {
            Ok(text) => text,
            Err(_) => "",
        }
    }};
}

pub(super) use joined;

pub(super) const fn length(parts: &[&str]) -> usize {
    let (mut length, mut part) = (0, 0);
    while part < parts.len() {
        length += parts[part].len();
        part += 1;
    }
    length
}

pub(super) const fn join<const LENGTH: usize>(parts: &[&str]) -> [u8; LENGTH] {
    let (mut text, mut end, mut part) = ([0; LENGTH], 0, 0);
    while part < parts.len() {
        let (bytes, mut at) = (parts[part].as_bytes(), 0);
        while at < bytes.len() {
            text[end] = bytes[at];
            (at, end) = (at + 1, end + 1);
        }
        part += 1;
    }
    text
}
