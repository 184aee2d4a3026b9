//! Reads and checks rows on one thread while another thread builds the state from them. The time of
//! a start with many rows is then that of the slower thread, not the sum of both.

use std::sync::mpsc::sync_channel;

/// Rows per batch.
const BATCH: usize = 512;
/// Maximum number of batches in the queue.
const WAITING: usize = 16;

/// Calls `consume` with an iterator over `items`, which a second thread reads.
///
/// The thread ends if `consume` stops early. A panic in `items` is passed on to the caller.
pub(crate) fn read_ahead<T: Send, R>(
    mut items: impl Iterator<Item = T> + Send,
    consume: impl FnOnce(&mut dyn Iterator<Item = T>) -> R,
) -> R {
    std::thread::scope(|scope| {
        let (sender, batches) = sync_channel(WAITING);
        let reader = scope.spawn(move || {
            loop {
                let batch: Vec<T> = items.by_ref().take(BATCH).collect();
                if batch.is_empty() || sender.send(batch).is_err() {
                    return;
                }
            }
        });
        let result = consume(&mut batches.into_iter().flatten());
        if let Err(panic) = reader.join() {
            std::panic::resume_unwind(panic);
        }
        result
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_arrives_in_order() {
        let sum = read_ahead(0..100_000_u64, |items| {
            items.enumerate().all(|(at, item)| at as u64 == item)
        });
        assert!(sum);
    }

    #[test]
    fn a_consumer_may_stop_early() {
        assert_eq!(read_ahead(0..1_000_000, |items| items.nth(3)), Some(3));
    }

    #[test]
    fn a_panic_of_the_reader_is_seen() {
        let items = (0..10).map(|item| if item == 7 { panic!("broken row") } else { item });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            read_ahead(items, |items| items.count())
        }));
        assert!(result.is_err());
    }
}
