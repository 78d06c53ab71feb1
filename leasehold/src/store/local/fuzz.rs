//! The fuzz targets for lock files and hold files.

use super::file::Record;
use super::format::{Header, file_len_for};
use super::hold::HoldFileState;
use super::hold::reclaim::release_dead_hold;
use super::tokens;
use crate::model::{Name, Now};
use crate::op::Operation;
use crate::op::any::Inspect;

const BOOT_ID: &str = "boot";
const NOW: Now = Now {
    mono_ms: 1_000,
    epoch_ms: 1_000,
    epoch_us: 1_000_000,
};

/// Parses the input as a lock file, and then as edits of a valid one. A write to a file that parses
/// must be readable.
pub(crate) fn lock_file(input: &[u8]) {
    check_write(input.to_vec());
    let mut bytes = vec![];
    // Each line is a payload to write, or `!`, an offset and the bytes to store there.
    for line in input.split(|byte| *byte == b'\n') {
        if let [b'!', offset, part @ ..] = line {
            write_at(&mut bytes, usize::from(*offset) % 96, part);
            // Repair the descriptors' checksums, which a mutation would never match.
            for descriptor in bytes.chunks_exact_mut(32).take(2) {
                let crc = crc32fast::hash(&descriptor[..28]);
                descriptor[28..].copy_from_slice(&crc.to_le_bytes());
            }
        } else if let Ok(header) = Header::parse(&bytes) {
            write(&mut bytes, &header, line);
        }
    }
    check_write(bytes);
}

fn check_write(mut bytes: Vec<u8>) {
    let Ok(header) = Header::parse(&bytes) else {
        return;
    };
    let payload = [header.payload(&bytes), b"new"].concat();
    write(&mut bytes, &header, &payload);
    match Header::parse(&bytes) {
        Ok(written) => assert_eq!(written.payload(&bytes), payload),
        Err(error) => assert_eq!(header.generation, u64::MAX - 1, "{error}"),
    }
}

fn write(bytes: &mut Vec<u8>, header: &Header, payload: &[u8]) {
    for (offset, part) in header
        .plan_writes(payload, file_len_for(payload.len()))
        .writes
    {
        write_at(bytes, offset, &part);
    }
}

fn write_at(bytes: &mut Vec<u8>, offset: usize, part: &[u8]) {
    let end = offset + part.len();
    bytes.resize(end.max(bytes.len()), 0);
    bytes[offset..end].copy_from_slice(part);
}

/// Parses the first line as a hold file and the rest as a lock file's payload. Then processes each
/// hold as that of a live holder and of a dead one.
pub(crate) fn lock_record(input: &[u8]) {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let hold_file = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let hold_file = HoldFileState::parse(&hold_file);
    let Ok(mut record) = Record::decode(lines.next().unwrap_or_default(), BOOT_ID, |_| Ok(()))
    else {
        return;
    };
    let encoded = serde_json::to_vec(&record).unwrap_or_default();
    let decoded = Record::decode(&encoded, BOOT_ID, |_| Ok(()));
    assert!(decoded.is_ok_and(|decoded| decoded.state == record.state));
    tokens::idle(&record, NOW);
    let state = &mut record.state;
    for key in state.names().map(str::to_owned).collect::<Vec<_>>() {
        let _ = Name::new(&key).map(|name| Inspect::new(&name).apply(state, NOW));
        for hold in state.holds(&key) {
            hold_file.extend_hold(state, &key, &hold, NOW);
            release_dead_hold(state, &key, &hold, NOW);
        }
    }
    state.expire(NOW.mono_ms);
}
