//! The binary format of a lock file, which stays valid if a writer is killed at any byte.
//!
//! The file starts with two 32-byte descriptors, each of which points to a payload. A writer stores
//! the new payload where it does not overlap the current one, then overwrites the older descriptor
//! to point to it.
//!
//! Payloads alternate between the front and the end of the file, so that the free space is in one
//! piece. Readers accept any offset: older clients write directly behind the current payload.

use std::ops::Range;

use crate::error::{Error, Result};

/// The first bytes of a descriptor. The last byte is the format version.
const MAGIC: [u8; 4] = *b"LSH\x01";
const DESCRIPTOR_LEN: usize = 32;
/// The length of both descriptors. Payloads follow them.
const HEADER_LEN: usize = 2 * DESCRIPTOR_LEN;

/// The parsed header of a lock file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// The index of the newest descriptor, or `None` if the header is not fully written yet.
    newest: Option<usize>,
    /// Incremented by each write.
    pub(super) generation: u64,
    /// The byte range of the current payload. Empty if the file has never had one.
    payload: Range<usize>,
    pub(super) file_len: usize,
}

/// The writes that replace a file's payload.
pub(super) struct Plan {
    /// Offsets and the bytes to write there, in order. Only the second changes what a reader sees.
    pub(super) writes: [(usize, Vec<u8>); 2],
    /// The header after both writes.
    pub(super) header: Header,
}

/// Returns the length of a file in which payloads of `payload_len` can replace one another.
pub(super) fn file_len_for(payload_len: usize) -> usize {
    HEADER_LEN + 2 * payload_len
}

#[derive(Clone, Copy)]
struct Descriptor {
    generation: u64,
    offset: usize,
    length: usize,
    crc: u32,
}

impl Header {
    /// Parses and validates a file. Fails on any content that an interrupted write cannot explain.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self> {
        if bytes.len() < HEADER_LEN {
            if !initial_header().starts_with(bytes) {
                return Err(Error::protocol("truncated, or not a Leasehold lock file"));
            }
            return Ok(Self {
                newest: None,
                generation: 0,
                payload: HEADER_LEN..HEADER_LEN,
                file_len: bytes.len(),
            });
        }
        let found = [
            Descriptor::parse(&bytes[..DESCRIPTOR_LEN])?,
            Descriptor::parse(&bytes[DESCRIPTOR_LEN..HEADER_LEN])?,
        ];
        let newest = (0..2)
            .filter_map(|index| found[index].map(|descriptor| (index, descriptor)))
            .max_by_key(|(_, descriptor)| descriptor.generation);
        let Some((index, newest)) = newest else {
            return Err(Error::protocol("damaged, or not a Leasehold lock file"));
        };
        // A payload is complete before its descriptor is written, so a mismatch is corruption and
        // not a torn write. Falling back to the older descriptor would lose holds.
        let end = newest.offset.saturating_add(newest.length);
        let payload = newest.offset..end;
        let intact = newest.offset >= HEADER_LEN
            && bytes
                .get(payload.clone())
                .is_some_and(|payload| crc32fast::hash(payload) == newest.crc);
        if !intact {
            return Err(Error::protocol(
                "the lock file is damaged: checksum mismatch",
            ));
        }
        // The next generation would wrap around, and readers would ignore that write.
        if newest.generation == u64::MAX {
            return Err(Error::protocol(
                "the lock file is damaged: its generation is out of range",
            ));
        }
        Ok(Self {
            newest: Some(index),
            generation: newest.generation,
            payload,
            file_len: bytes.len(),
        })
    }

    /// Returns the current payload from the `bytes` that this header was parsed from.
    pub(super) fn payload<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        bytes.get(self.payload.clone()).unwrap_or_default()
    }

    /// Returns the offset at which the current payload ends. The file can be truncated to it.
    pub(super) fn payload_end(&self) -> usize {
        self.payload.end
    }

    /// Returns `true` if there is room for `payload_len` bytes before the current payload.
    pub(super) fn fits_in_front(&self, payload_len: usize) -> bool {
        payload_len <= self.payload.start - HEADER_LEN
    }

    /// Returns the file's length after [`Self::plan_writes`].
    pub(super) fn len_after(&self, payload_len: usize, min_file_len: usize) -> usize {
        if min_file_len <= self.file_len && self.fits_in_front(payload_len) {
            self.file_len.max(HEADER_LEN)
        } else {
            let end = self.payload.end + payload_len;
            end.max(self.file_len).max(min_file_len)
        }
    }

    /// Returns the writes that replace the current payload with `payload`, and extend the file to
    /// at least `min_file_len`.
    pub(super) fn plan_writes(&self, payload: &[u8], min_file_len: usize) -> Plan {
        let file_len = self.len_after(payload.len(), min_file_len);
        let offset = if file_len == self.file_len && self.fits_in_front(payload.len()) {
            HEADER_LEN
        } else {
            file_len - payload.len()
        };
        let (index, start, mut body) = match self.newest {
            Some(newest) => (1 - newest, offset.min(self.file_len), vec![]),
            // Write the header with the payload, so that a partial write is not mistaken for
            // another application's file.
            None => (0, 0, initial_header().to_vec()),
        };
        // Fill the gap with zeros, because a hole would reserve no disk space.
        body.resize(offset - start, 0);
        body.extend_from_slice(payload);
        let descriptor = Descriptor {
            generation: self.generation.max(1).saturating_add(1),
            offset,
            length: payload.len(),
            crc: crc32fast::hash(payload),
        };
        Plan {
            writes: [(start, body), (index * DESCRIPTOR_LEN, descriptor.encode())],
            header: Self {
                newest: Some(index),
                generation: descriptor.generation,
                payload: offset..offset + payload.len(),
                file_len,
            },
        }
    }
}

/// Returns the header of a new file: a zeroed descriptor, then one with an empty payload.
///
/// The first byte therefore distinguishes an unfinished file from a truncated one that had data.
fn initial_header() -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    let empty = Descriptor {
        generation: 1,
        offset: HEADER_LEN,
        length: 0,
        crc: crc32fast::hash(&[]),
    };
    header[DESCRIPTOR_LEN..].copy_from_slice(&empty.encode());
    header
}

impl Descriptor {
    /// Returns `None` for a zeroed or torn descriptor, and an error for an unsupported version.
    fn parse(bytes: &[u8]) -> Result<Option<Self>> {
        let number = |range: Range<usize>| {
            let big_endian = bytes[range].iter().rev();
            big_endian.fold(0_u64, |sum, byte| (sum << 8) | u64::from(*byte))
        };
        if number(28..32) != u64::from(crc32fast::hash(&bytes[..28])) || bytes[..3] != MAGIC[..3] {
            return Ok(None);
        }
        if bytes[3] != MAGIC[3] {
            return Err(Error::protocol(format!(
                "the lock file has format version {}, but this release supports only version {}",
                bytes[3], MAGIC[3]
            )));
        }
        let size = |range| usize::try_from(number(range)).unwrap_or(usize::MAX);
        Ok(Some(Self {
            generation: number(8..16),
            offset: size(16..24),
            length: size(4..8),
            crc: u32::try_from(number(24..28)).unwrap_or_default(),
        }))
    }

    fn encode(self) -> Vec<u8> {
        let length = u32::try_from(self.length).unwrap_or(u32::MAX);
        let offset = u64::try_from(self.offset).unwrap_or(u64::MAX);
        let mut bytes = [
            &MAGIC[..],
            &length.to_le_bytes(),
            &self.generation.to_le_bytes(),
            &offset.to_le_bytes(),
            &self.crc.to_le_bytes(),
        ]
        .concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_at(bytes: &mut Vec<u8>, offset: usize, part: &[u8]) {
        if bytes.len() < offset + part.len() {
            bytes.resize(offset + part.len(), 0);
        }
        bytes[offset..offset + part.len()].copy_from_slice(part);
    }

    fn plan(bytes: &[u8], payload: &[u8], min_file_len: usize) -> Plan {
        let header = Header::parse(bytes).unwrap();
        header.plan_writes(payload, min_file_len)
    }

    fn write(bytes: &mut Vec<u8>, payload: &[u8], min_file_len: usize) {
        let plan = plan(bytes, payload, min_file_len);
        for (offset, part) in plan.writes {
            assert!(offset <= bytes.len(), "the write leaves a hole");
            write_at(bytes, offset, &part);
        }
        assert_eq!(Header::parse(bytes).unwrap(), plan.header);
    }

    fn payload(bytes: &[u8]) -> Result<Vec<u8>> {
        Header::parse(bytes).map(|header| header.payload(bytes).to_vec())
    }

    /// Returns the file's bytes, current payload and previous payload after each of several writes.
    fn snapshots() -> Vec<(Vec<u8>, Vec<u8>, Vec<u8>)> {
        let (mut bytes, mut previous) = (vec![], vec![]);
        let mut all = vec![];
        for length in [10, 30, 31, 5, 200, 199, 64, 0, 1] {
            let current = vec![u8::try_from(length).unwrap(); length];
            write(&mut bytes, &current, file_len_for(length));
            all.push((bytes.clone(), current.clone(), previous));
            previous = current;
        }
        all
    }

    #[test]
    fn reads_the_last_written_payload() {
        for (bytes, current, _) in snapshots() {
            assert_eq!(payload(&bytes).unwrap(), current);
            assert!(bytes.len() < HEADER_LEN + 3 * 200);
        }
    }

    #[test]
    fn payloads_within_the_reserve_do_not_extend_the_file() {
        let mut bytes = vec![];
        write(&mut bytes, &[1; 10], file_len_for(100));
        for length in [20, 100, 100, 1, 99, 100, 50, 51, 100] {
            write(&mut bytes, &vec![2; length], 0);
            assert_eq!(bytes.len(), file_len_for(100));
        }
    }

    #[test]
    fn torn_write_leaves_the_old_or_new_payload() {
        let mut starts = snapshots();
        starts.push((vec![], vec![], vec![]));
        for (bytes, old, _) in starts {
            let payloads = [vec![7; 3], vec![8; 50], vec![9; 500], old.clone()];
            for (new, min_file_len) in payloads.iter().flat_map(|new| [(new, 0), (new, 700)]) {
                let writes = plan(&bytes, new, min_file_len).writes;
                let mut written = bytes.clone();
                for (index, (offset, part)) in writes.iter().enumerate() {
                    for done in 0..part.len() {
                        let mut torn = written.clone();
                        write_at(&mut torn, *offset, &part[..done]);
                        assert_eq!(payload(&torn).unwrap(), old, "write {index}, byte {done}");
                    }
                    write_at(&mut written, *offset, part);
                }
                assert_eq!(&payload(&written).unwrap(), new);
            }
        }
    }

    #[test]
    fn write_succeeds_after_a_torn_write() {
        for (bytes, _, _) in snapshots() {
            let writes = plan(&bytes, &[1; 40], 700).writes;
            for (torn, (offset, part)) in writes.iter().enumerate() {
                let mut bytes = bytes.clone();
                for (offset, part) in &writes[..torn] {
                    write_at(&mut bytes, *offset, part);
                }
                write_at(&mut bytes, *offset, &part[..part.len() / 2]);
                write(&mut bytes, &[2; 41], 0);
                assert_eq!(payload(&bytes).unwrap(), [2; 41]);
            }
        }
    }

    #[test]
    fn corrupt_byte_yields_a_written_payload_or_an_error() {
        for (bytes, current, previous) in snapshots() {
            for index in 0..bytes.len() {
                for flip in [1, 0x80, 0xFF] {
                    let mut damaged = bytes.clone();
                    damaged[index] ^= flip;
                    match payload(&damaged) {
                        Ok(found) => assert!(found == current || found == previous, "byte {index}"),
                        Err(Error::Protocol(_)) => {}
                        Err(other) => panic!("{other:?}"),
                    }
                }
            }
        }
    }

    #[test]
    fn truncated_file_is_not_read_as_empty() {
        for (bytes, current, previous) in snapshots() {
            for length in 1..bytes.len() {
                match payload(&bytes[..length]) {
                    Ok(found) => assert!(found == current || found == previous, "{length}"),
                    Err(Error::Protocol(_)) => {}
                    Err(other) => panic!("{other:?}"),
                }
            }
            assert!(payload(&bytes[..HEADER_LEN - 1]).is_err());
        }
    }

    #[test]
    fn rejects_a_generation_that_cannot_be_incremented() {
        let mut bytes = initial_header();
        let descriptor = Descriptor::parse(&bytes[DESCRIPTOR_LEN..]);
        let mut descriptor = descriptor.unwrap().unwrap();
        descriptor.generation = u64::MAX;
        bytes[DESCRIPTOR_LEN..].copy_from_slice(&descriptor.encode());
        assert!(matches!(Header::parse(&bytes), Err(Error::Protocol(_))));
    }

    #[test]
    fn rejects_foreign_content_and_unknown_versions() {
        for foreign in [&b"x"[..], &[0; 64], &[0; 500], &[b'x'; 63], &[b'x'; 100]] {
            assert!(matches!(Header::parse(foreign), Err(Error::Protocol(_))));
        }
        let (mut bytes, _, _) = snapshots().remove(3);
        bytes[3] = 2;
        let crc = crc32fast::hash(&bytes[..28]).to_le_bytes();
        bytes[28..32].copy_from_slice(&crc);
        let error = Header::parse(&bytes).unwrap_err().to_string();
        assert!(error.contains("version 2"), "{error}");
    }
}
