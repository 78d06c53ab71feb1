//! The fuzz target for the lines of recovery files.

use super::format::Codec;
use crate::model::ListedHold;

/// Parses the input as a line, and then lists it as a name. That must give exactly one line, which
/// is valid only if it is complete and follows its own header.
pub(crate) fn recovery_line(input: &[u8]) {
    let codec = Codec::after(b"header");
    let name = |line: &[u8]| codec.decode::<ListedHold<'_>>(line).map(|hold| hold.name);
    drop(name(input));
    let hold = ListedHold {
        kind: "mutex".into(),
        name: String::from_utf8_lossy(input),
        hold: "".into(),
        ttl_ms: 1,
        intent: false,
    };
    let line = codec.encode(&hold).unwrap_or_default();
    assert_eq!(name(&line), Some(hold.name));
    let incomplete = &line[..line.len() - 1];
    assert!(!incomplete.contains(&b'\n') && name(incomplete).is_none());
    assert!(Codec::default().decode::<ListedHold<'_>>(&line).is_none());
}
