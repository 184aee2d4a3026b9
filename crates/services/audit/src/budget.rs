//! Decides how much of its disk a trail may use, and what follows from that. Pure: the caller
//! measures the files and the disk.
//!
//! Always true: only files whose last record is a day old are dropped. To keep it that way, the
//! budget tells the throttle how much room the last day's files leave.

use std::time::Duration;

/// Records are kept at least this long.
pub(crate) const DAY: Duration = Duration::from_hours(24);
/// A smaller file would make the trail slow.
const FILE_BYTES_MIN: u64 = 64 << 10;

/// One file of a trail, with its index and marks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored {
    /// The space that it takes now.
    pub(crate) bytes: u64,
    /// The space that it will take once it is compressed.
    pub(crate) final_bytes: u64,
    /// The time since its last record.
    pub(crate) age: Duration,
}

/// The disk of a trail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk {
    pub(crate) total: u64,
    /// The free bytes beyond the reserve.
    pub(crate) spare: u64,
}

/// The size limit of one trail, as the disk fills and empties.
#[derive(Debug)]
pub(crate) struct Budget {
    /// The size that the operator has chosen for the trail.
    chosen_bytes: Option<u64>,
    /// The limit never falls below this. Otherwise, another program that fills the disk for an hour
    /// would erase the whole trail.
    floor: u64,
}

/// The budget's verdict on the files of one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The size to which the trail is trimmed once the operators have had time to react.
    pub(crate) limit: u64,
    /// The size beyond which it can't wait for them, because the disk would be full.
    pub(crate) brink: u64,
    /// The size from which operators are told.
    pub(crate) notice_from: u64,
    /// The size once all files are compressed.
    pub(crate) final_bytes: u64,
    /// The size at which a file is closed. Only whole files are compressed and dropped.
    pub(crate) file_bytes: u64,
    /// The uncompressed files may take this much before compression must compete with requests.
    pub(crate) backlog_max: u64,
    /// `None` while the last day's files are so small that nobody's records need to be counted.
    pub(crate) pressure: Option<Pressure>,
}

/// What callers may still add to the trail, in stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pressure {
    /// The part of the limit that the last day's files leave.
    pub(crate) room: u64,
    /// The rate for the callers that write most. It leaves a quarter of the limit to the others.
    pub(crate) bytes_per_day: u64,
}

impl Budget {
    pub(crate) const fn new(chosen_bytes: Option<u64>) -> Self {
        Self { chosen_bytes, floor: 0 }
    }

    /// Judges `files`, which are sorted oldest first and end with the open file.
    pub(crate) fn plan(&mut self, files: &[Stored], disk: Disk) -> Plan {
        let bytes: u64 = files.iter().map(|file| file.bytes).sum();
        let final_bytes: u64 = files.iter().map(|file| file.final_bytes).sum();
        self.floor = self.floor.max(final_bytes / 8 * 7);

        let room = bytes + disk.spare;
        let nearly_all = room / 16 * 15;
        // A share of what is left, so that several trails can use one disk.
        let share = (room / 4 * 3).max(self.floor).min(disk.total / 2);
        let chosen = self.chosen_bytes.unwrap_or(0);
        let limit = share.max(chosen.saturating_add(chosen / 8).min(nearly_all));
        let brink = limit.max(nearly_all);
        let file_bytes = (limit / 32).max(FILE_BYTES_MIN);

        // A trail that stays at the size which the operator has chosen needs no notice.
        let notice_from = (limit / 5 * 4).max(chosen.saturating_add(file_bytes).min(limit));
        let backlog_max = (limit / 8).min(disk.spare / 2);
        let is_compression_losing = bytes > brink && bytes - final_bytes > backlog_max;
        let for_compression = Pressure { room: 0, bytes_per_day: limit / 2 };
        let pressure =
            if is_compression_losing { Some(for_compression) } else { pressure(files, limit) };
        Plan { limit, brink, notice_from, final_bytes, file_bytes, backlog_max, pressure }
    }
}

/// Returns the number of the oldest `files` that must go to bring the trail down to `size`, as far
/// as they are closed and old enough.
pub(crate) fn count_droppable(files: &[Stored], size: u64) -> usize {
    let closed = &files[..files.len().saturating_sub(1)];
    let old = closed.iter().take_while(|file| file.age >= DAY).count();
    count_beyond(files.iter().map(|file| file.final_bytes), size).min(old)
}

/// Returns the number of the first `sizes` that must go for the rest to fit into `total`.
pub(crate) fn count_beyond(sizes: impl DoubleEndedIterator<Item = u64>, total: u64) -> usize {
    let sums = sizes.rev().scan(0, |sum, size| {
        *sum += size;
        Some(*sum)
    });
    sums.filter(|sum| *sum > total).count()
}

fn pressure(files: &[Stored], limit: u64) -> Option<Pressure> {
    let young: Vec<Stored> = files.iter().copied().filter(|file| file.age < DAY).collect();
    let bytes: u64 = young.iter().map(|file| file.final_bytes).sum();
    (bytes >= limit / 4).then(|| Pressure {
        room: limit.saturating_sub(bytes),
        // Even after a burst, nobody is stopped altogether.
        bytes_per_day: sustainable_rate(&young, limit / 4 * 3).max(limit / 16),
    })
}

/// Returns the highest constant rate, in bytes per day, at which the files of the last day never
/// exceed `size`.
fn sustainable_rate(young: &[Stored], size: u64) -> u64 {
    let mut remaining: u64 = young.iter().map(|file| file.final_bytes).sum();
    // The day's total peaks each time just before another file becomes a day old.
    let mut rate = u64::MAX;
    for file in young {
        let seconds_left = DAY.saturating_sub(file.age).as_secs().max(1);
        let room = size.saturating_sub(remaining);
        rate = rate.min(room.saturating_mul(DAY.as_secs()) / seconds_left);
        remaining -= file.final_bytes;
    }
    rate
}

#[cfg(test)]
mod tests;
