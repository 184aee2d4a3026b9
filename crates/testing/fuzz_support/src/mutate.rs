//! Random changes of an input. Some do not depend on its format, others insert words of the format.

use crate::Seed;

/// Numbers that often reveal bugs when they are used as lengths, counts or versions.
const NUMBERS: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0xffff_ffff,
    1 << 32,
    0x7fff_ffff_ffff_ffff,
    u64::MAX,
];

/// Maximum number of bytes that one change inserts, repeats or removes.
const RUN_MAX: u64 = 64;

/// Applies one random change to `input`. `others` are inputs to copy parts from, `words` are words
/// of the format; both may be empty. The result has at most `bytes_max` bytes.
pub fn mutate(
    input: &mut Vec<u8>,
    seed: &mut Seed,
    others: &[Vec<u8>],
    words: &[&[u8]],
    bytes_max: usize,
) {
    match seed.below(12) {
        0 | 1 => flip_bit(input, seed),
        2 => set_byte(input, seed),
        3 => set_number(input, seed),
        4 => remove(input, seed),
        5 => repeat(input, seed),
        6 => insert_noise(input, seed),
        7 => input.truncate(index(seed, input.len() + 1)),
        8 => set_varint(input, seed),
        9 if !others.is_empty() => splice(input, seed, others),
        10 | 11 if !words.is_empty() => insert_word(input, seed, words),
        _ => swap(input, seed),
    }
    input.truncate(bytes_max);
}

fn index(seed: &mut Seed, bound: usize) -> usize {
    usize::try_from(seed.below(bound.max(1) as u64)).expect("an index of a vector")
}

fn length(seed: &mut Seed) -> usize {
    usize::try_from(1 + seed.below(RUN_MAX)).expect("a short length")
}

fn byte(seed: &mut Seed) -> u8 {
    seed.draw().to_le_bytes()[0]
}

fn flip_bit(input: &mut [u8], seed: &mut Seed) {
    let at = index(seed, input.len());
    if let Some(changed) = input.get_mut(at) {
        *changed ^= 1 << seed.below(8);
    }
}

fn set_byte(input: &mut [u8], seed: &mut Seed) {
    let at = index(seed, input.len());
    if let Some(changed) = input.get_mut(at) {
        *changed = *seed.pick(&[
            0, 1, 0x20, 0x22, 0x7f, 0x80, 0xc2, 0xff, b'{', b'[', b'\\', b'0', b'-', b'=', b'%',
            b'/',
        ]);
    }
}

/// Overwrites bytes by a number of 1, 2, 4 or 8 bytes, little-endian or big-endian.
fn set_number(input: &mut [u8], seed: &mut Seed) {
    let number = *seed.pick(&NUMBERS);
    let width = *seed.pick(&[1_usize, 2, 4, 8]);
    let mut bytes = number.to_le_bytes()[..width].to_vec();
    if seed.below(2) == 0 {
        bytes.reverse();
    }
    let at = index(seed, input.len());
    for (changed, byte) in input.iter_mut().skip(at).zip(bytes) {
        *changed = byte;
    }
}

/// Inserts a number in base 128, as postcard and Protocol Buffers encode lengths, or replaces a
/// byte by it.
fn set_varint(input: &mut Vec<u8>, seed: &mut Seed) {
    let mut number = *seed.pick(&NUMBERS);
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    let at = index(seed, input.len() + 1);
    let replaced = index(seed, 2).min(input.len() - at);
    input.splice(at..at + replaced, bytes);
}

fn remove(input: &mut Vec<u8>, seed: &mut Seed) {
    let at = index(seed, input.len() + 1);
    let end = input.len().min(at + length(seed));
    input.drain(at..end);
}

fn repeat(input: &mut Vec<u8>, seed: &mut Seed) {
    let at = index(seed, input.len() + 1);
    let run = input[at..input.len().min(at + length(seed))].to_vec();
    let times = *seed.pick(&[1, 2, 16, 256]);
    input.splice(at..at, run.repeat(times));
}

fn insert_noise(input: &mut Vec<u8>, seed: &mut Seed) {
    let at = index(seed, input.len() + 1);
    let noise: Vec<u8> = (0..length(seed)).map(|_| byte(seed)).collect();
    input.splice(at..at, noise);
}

fn insert_word(input: &mut Vec<u8>, seed: &mut Seed, words: &[&[u8]]) {
    let at = index(seed, input.len() + 1);
    let word = seed.pick(words).to_vec();
    let replaced = if seed.below(2) == 0 { word.len().min(input.len() - at) } else { 0 };
    input.splice(at..at + replaced, word);
}

/// Combines the start of this input with the end of another one.
fn splice(input: &mut Vec<u8>, seed: &mut Seed, others: &[Vec<u8>]) {
    let other = seed.pick(others);
    input.truncate(index(seed, input.len() + 1));
    input.extend_from_slice(&other[index(seed, other.len() + 1).min(other.len())..]);
}

fn swap(input: &mut [u8], seed: &mut Seed) {
    if input.len() > 1 {
        let first = index(seed, input.len());
        let second = index(seed, input.len());
        input.swap(first, second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_change_stays_within_its_bound_and_is_repeatable() {
        let others = vec![b"another input".to_vec(), Vec::new()];
        let run = |number: u64| {
            let mut seed = Seed::new(number);
            let mut input =
                if number.is_multiple_of(7) { Vec::new() } else { b"an input".to_vec() };
            for _ in 0..8 {
                mutate(&mut input, &mut seed, &others, &[b"word"], 300);
                assert!(input.len() <= 300);
            }
            input
        };
        let changed = (0..2_000).filter(|number| run(*number) != b"an input").count();
        assert!(changed > 1_900, "only {changed} inputs were changed");
        assert_eq!(run(5), run(5));
    }
}
