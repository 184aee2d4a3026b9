//! A fuzz test of one function, with limits of time and memory.

use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::Seed;
use crate::mutate::mutate;

/// Default duration of a campaign.
const DURATION: Duration = Duration::from_millis(1_500);
/// Environment variable with the duration of each campaign in seconds.
const VARIABLE: &str = "MERIDIAN_HOSTILE_SECONDS";
/// Minimum number of inputs, which are tried even if that takes longer than the duration.
const INPUTS_MIN: usize = 300;
/// Maximum number of inputs within [`DURATION`]. If [`VARIABLE`] is set, there is no maximum.
const INPUTS_MAX: usize = 20_000;
/// Maximum number of changes of one input.
const CHANGES_MAX: u64 = 6;
/// Approximate maximum number of truncated saved inputs.
const CUTS_MAX: usize = 400;
/// Limit of the address space of the test process. Finds code that reserves memory for a length
/// from the input.
const ADDRESS_SPACE_MAX: u64 = 8 << 30;

/// A fuzz test of one function.
#[derive(Debug)]
pub struct Campaign {
    target: &'static str,
    corpus: Vec<Vec<u8>>,
    words: Vec<&'static [u8]>,
    bytes_max: usize,
}

impl Campaign {
    /// Creates a campaign. `target` is its name in messages.
    #[must_use]
    pub fn new(target: &'static str) -> Self {
        Self { target, corpus: Vec::new(), words: Vec::new(), bytes_max: 16 << 10 }
    }

    /// Adds saved inputs.
    #[must_use]
    pub fn inputs<B: Into<Vec<u8>>>(mut self, inputs: impl IntoIterator<Item = B>) -> Self {
        self.corpus.extend(inputs.into_iter().map(Into::into));
        self
    }

    /// Adds the files in `folder` as saved inputs.
    ///
    /// # Panics
    /// If the folder is empty or does not exist.
    #[must_use]
    pub fn folder(mut self, folder: impl AsRef<Path>) -> Self {
        let folder = folder.as_ref();
        let entries = std::fs::read_dir(folder)
            .unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        let mut paths: Vec<_> =
            entries.map(|entry| entry.expect("a readable folder").path()).collect();
        paths.sort(); // the inputs of a seed depend on the order
        assert!(!paths.is_empty(), "{} contains no inputs", folder.display());
        self.corpus.extend(paths.iter().map(|path| std::fs::read(path).expect("a readable file")));
        self
    }

    /// Adds words of the format. Random changes insert them.
    #[must_use]
    pub fn words(mut self, words: &[&'static str]) -> Self {
        self.words.extend(words.iter().map(|word| word.as_bytes()));
        self
    }

    /// Sets the maximum length of changed inputs.
    #[must_use]
    pub const fn bytes_max(mut self, bytes_max: usize) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Calls `attempt` for one input after the other until the time is over. `attempt` must panic
    /// if a check fails. Then the input and the seed are printed.
    ///
    /// # Panics
    /// If there are no saved inputs, or too few inputs were tried.
    pub fn run(self, mut attempt: impl FnMut(&[u8])) {
        for input in self.into_inputs() {
            attempt(&input);
        }
    }

    /// Returns the inputs as an iterator, for tests of `async` functions. The test must not drop it
    /// before its end, so that it can print the input of a failure.
    ///
    /// # Panics
    /// If there are no saved inputs.
    #[must_use]
    pub fn into_inputs(self) -> Inputs {
        assert!(!self.corpus.is_empty(), "{}: a campaign needs saved inputs", self.target);
        limit_memory();
        let longer = std::env::var(VARIABLE).ok().map(|seconds| {
            Duration::from_secs(
                seconds
                    .parse()
                    .unwrap_or_else(|_| panic!("{VARIABLE} is {seconds}, which is not a number")),
            )
        });
        let seed = Seed::from_environment();
        println!("{}: {seed}, {} saved inputs", self.target, self.corpus.len());
        Inputs {
            first: first_inputs(&self.corpus),
            seed: seed.derive(self.target),
            deadline: Instant::now() + longer.unwrap_or(DURATION),
            count_max: if longer.is_some() { usize::MAX } else { INPUTS_MAX },
            count: 0,
            last: Vec::new(),
            campaign: self,
        }
    }
}

/// Returns all saved inputs unchanged, and truncated at positions spread over their length.
fn first_inputs(corpus: &[Vec<u8>]) -> std::vec::IntoIter<Vec<u8>> {
    let cuts = |input: &Vec<u8>| {
        let step = input.len().div_ceil((CUTS_MAX / corpus.len()).max(1)).max(1);
        (0..input.len()).step_by(step).map(|end| input[..end].to_vec()).collect::<Vec<_>>()
    };
    let first: Vec<_> = corpus.iter().cloned().chain(corpus.iter().flat_map(cuts)).collect();
    first.into_iter()
}

/// Lowers the limit of the address space to [`ADDRESS_SPACE_MAX`], unless it is lower already.
fn limit_memory() {
    let limit = getrlimit(Resource::As);
    if limit.current.is_none_or(|current| current > ADDRESS_SPACE_MAX) {
        let lowered = Rlimit { current: Some(ADDRESS_SPACE_MAX), maximum: limit.maximum };
        setrlimit(Resource::As, lowered).expect("a process may lower its own limit");
    }
}

/// The inputs of a campaign, one after the other.
#[derive(Debug)]
pub struct Inputs {
    campaign: Campaign,
    first: std::vec::IntoIter<Vec<u8>>,
    seed: Seed,
    deadline: Instant,
    count_max: usize,
    count: usize,
    last: Vec<u8>,
}

impl Iterator for Inputs {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let is_over = self.count >= self.count_max
            || (self.count >= INPUTS_MIN && Instant::now() >= self.deadline);
        let untried = self.first.next();
        if is_over && untried.is_none() {
            println!("{}: {} inputs tried", self.campaign.target, self.count);
            assert!(
                self.count >= INPUTS_MIN,
                "{}: only {} inputs were tried",
                self.campaign.target,
                self.count
            );
            return None;
        }
        self.count += 1;
        self.last = untried.unwrap_or_else(|| self.mutated_input());
        Some(self.last.clone())
    }
}

impl Inputs {
    fn mutated_input(&mut self) -> Vec<u8> {
        let Campaign { corpus, words, bytes_max, .. } = &self.campaign;
        let mut input = self.seed.pick(corpus).clone();
        for _ in 0..=self.seed.below(CHANGES_MAX) {
            mutate(&mut input, &mut self.seed, corpus, words, *bytes_max);
        }
        input
    }
}

/// If the test panics, prints the last input in hexadecimal, so that it can be saved as a file of
/// the corpus.
impl Drop for Inputs {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let hex = self.last.iter().fold(String::new(), |mut hex, byte| {
                let _ = write!(hex, "{byte:02x}");
                hex
            });
            let target = self.campaign.target;
            eprintln!("{target}: the input; save it in the corpus with `xxd -r -p`: {hex}");
            eprintln!("{target}: as text: {}", String::from_utf8_lossy(&self.last));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_finds_what_a_reader_does_wrong() {
        let found = std::panic::catch_unwind(|| {
            Campaign::new("a function with a bug")
                .inputs(["length 5 abc"])
                .words(&["length "])
                .run(|input| {
                    let digit = input.iter().position(u8::is_ascii_digit);
                    assert!(digit.is_none_or(|at| input[at] != b'9'), "nine is not handled");
                });
        });
        // The random changes of the input produce the digit 9.
        assert!(found.is_err());
    }

    #[test]
    fn every_saved_input_is_tried_as_it_is_and_cut() {
        let mut seen = Vec::new();
        Campaign::new("a function").inputs(["abc", "xyz"]).run(|input| seen.push(input.to_vec()));
        for expected in ["abc", "xyz", "", "a", "ab"] {
            assert!(seen.contains(&expected.as_bytes().to_vec()), "{expected}");
        }
        assert!(seen.len() >= INPUTS_MIN);
    }
}
