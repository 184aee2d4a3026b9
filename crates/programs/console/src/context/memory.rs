//! The last answers of Regions, which pages show while there are no new ones.

use std::any::Any;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use meridian_model::{Region, Timestamp};
use parking_lot::{Mutex, MutexGuard};

use crate::client::{Failure, Kind};

const ANSWERS_MAX: NonZeroUsize = NonZeroUsize::new(512).expect("not zero");

/// A value that may be old.
#[derive(Clone, Debug)]
pub(crate) struct Known<T> {
    pub(crate) value: T,
    /// The time of the Region's last answer, if it is silent now.
    pub(crate) old_since: Option<Timestamp>,
}

/// The last answer to one question.
struct Answer {
    at: Timestamp,
    value: Arc<dyn Any + Send + Sync>,
    /// The start of the outage, once the question has gone unanswered.
    silent_since: Option<Timestamp>,
}

/// The last answers, by viewer and name.
pub(crate) struct Memory(Mutex<Answers>);

struct Answers {
    by_name: LruCache<(String, String), Answer>,
    /// The time of each Region's last answer to any question. All cards take the start of an
    /// outage from here, whenever each of them was last refreshed.
    heard_at: BTreeMap<Region, Timestamp>,
}

impl Default for Memory {
    fn default() -> Self {
        Self(Mutex::new(Answers { by_name: LruCache::new(ANSWERS_MAX), heard_at: BTreeMap::new() }))
    }
}

impl Memory {
    /// Returns the last answer with its time.
    pub(super) fn last<T: Any + Clone>(&self, key: &(String, String)) -> Option<(Timestamp, T)> {
        let mut answers = self.answers();
        let Answer { at, value, .. } = answers.by_name.get(key)?;
        Some((*at, value.downcast_ref::<T>()?.clone()))
    }

    pub(super) fn keep<T: Any + Send + Sync>(
        &self,
        key: (String, String),
        at: Timestamp,
        value: T,
    ) {
        self.answers().by_name.put(key, Answer { at, value: Arc::new(value), silent_since: None });
    }

    /// Keeps a new answer, or returns the last one instead of silence. A refusal ends the last one.
    pub(super) fn or_last<T: Any + Clone + Send + Sync>(
        &self,
        key: (String, String),
        region: &Region,
        now: Timestamp,
        answer: Result<T, Failure>,
    ) -> Result<Known<T>, Failure> {
        match answer {
            Ok(value) => {
                self.keep(key, now, value.clone());
                self.answers().heard_at.insert(region.clone(), now);
                Ok(Known { value, old_since: None })
            }
            Err(failure) if failure.kind == Kind::Unavailable => {
                self.during_outage(&key, region).ok_or(failure)
            }
            Err(failure) => {
                self.answers().by_name.pop(&key);
                Err(failure)
            }
        }
    }

    fn during_outage<T: Any + Clone>(
        &self,
        key: &(String, String),
        region: &Region,
    ) -> Option<Known<T>> {
        let Answers { by_name, heard_at } = &mut *self.answers();
        let last = by_name.get_mut(key)?;
        let heard_at = *heard_at.get(region).unwrap_or(&last.at);
        let since = *last.silent_since.get_or_insert(heard_at);
        Some(Known { value: last.value.downcast_ref::<T>()?.clone(), old_since: Some(since) })
    }

    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region() -> Region {
        "us-east-1".parse().unwrap()
    }

    #[test]
    fn an_outage_has_one_start_for_all_questions() {
        let memory = Memory::default();
        let ask = |name: &str, second: u64, answer: Result<(), Failure>| {
            let now = Timestamp::from_millis(second * 1_000);
            let known = memory.or_last((String::new(), name.into()), &region(), now, answer);
            known.unwrap().old_since.map(|at| at.as_millis() / 1_000)
        };
        let silence = || Err(Failure::silent("r"));
        assert_eq!([ask("key", 1, Ok(())), ask("status", 60, Ok(()))], [None; 2]);
        assert_eq!([ask("status", 65, silence()), ask("key", 90, silence())], [Some(60); 2]);
        // An answer to another question doesn't make an old one look newer.
        assert_eq!([ask("status", 95, Ok(())), ask("key", 99, silence())], [None, Some(60)]);
    }

    #[test]
    fn only_silence_shows_the_last_answer_of_the_same_viewer() {
        let memory = Memory::default();
        let ask = |viewer: &str, answer| {
            let known = memory.or_last(
                (viewer.into(), "n".into()),
                &region(),
                Timestamp::default(),
                answer,
            );
            known.ok().map(|it: Known<u8>| (it.value, it.old_since.is_some()))
        };
        assert_eq!(ask("a", Ok(1)), Some((1, false)));
        assert_eq!(ask("a", Err(Failure::silent("r"))), Some((1, true)));
        assert_eq!(ask("b", Err(Failure::silent("r"))), None);
        assert_eq!(ask("a", Err(Failure::new(Kind::Denied, ""))), None);
        assert_eq!(ask("a", Err(Failure::silent("r"))), None);
    }
}
