//! ZIP archives of a few small files, without compression.

/// The version that reads it, flags, method, time and date (1980-01-01) of each file.
const FORMAT: [u16; 5] = [10, 0, 0, 0, 0x21];

/// Returns an archive; `None` if the files are too large for the format.
pub(super) fn zip(files: &[(&str, &[u8])]) -> Option<Vec<u8>> {
    let long = |length: usize| u32::try_from(length).ok().map(u32::to_le_bytes);
    let short = |length: usize| u16::try_from(length).ok().map(u16::to_le_bytes);
    let mut archive = Vec::new();
    let mut directory = Vec::new();
    for (name, content) in files {
        let size = long(content.len())?;
        let offset = long(archive.len())?;
        let format = FORMAT.map(u16::to_le_bytes).concat();
        let checksum = crc32(content).to_le_bytes();
        let header = [&format[..], &checksum, &size, &size, &short(name.len())?, &[0; 2]].concat();
        let name = name.as_bytes();
        archive.extend([b"PK\x03\x04", &header[..], name, content].concat());
        // The zeros stand for the comment, the disk and the attributes.
        directory.extend([b"PK\x01\x02\x0a\x00", &header[..], &[0; 10], &offset, name].concat());
    }
    let count = short(files.len())?;
    let size = long(directory.len())?;
    let offset = long(archive.len())?;
    let end = [&b"PK\x05\x06"[..], &[0; 4], &count, &count, &size, &offset, &[0; 2]].concat();
    Some([archive, directory, end].concat())
}

fn crc32(content: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    !content.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_that_of_zip() {
        assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
    }
}
