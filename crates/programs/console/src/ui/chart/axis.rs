//! The vertical axis of a chart.

use super::HEIGHT;

/// An axis with round ticks at equal distances.
#[derive(Clone, Debug)]
pub(super) struct Axis {
    /// At least two, rising.
    ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    /// Returns an axis for all values. A linear one starts at zero, unless a value is below it.
    pub(super) fn of(values: impl Iterator<Item = f64>, is_logarithmic: bool) -> Self {
        let values = values.filter(|it| it.is_finite() && (!is_logarithmic || *it > 0.0));
        let values = values.map(|it| it.clamp(-1e18, 1e18));
        let (least, most) =
            values.fold((1.0, 0.0), |(least, most), it| (it.min(least), it.max(most)));
        let ticks =
            if is_logarithmic { powers(most) } else { multiples(f64::min(least, 0.0), most) };
        Self { ticks, is_logarithmic }
    }

    pub(super) fn ticks(&self) -> &[f64] {
        &self.ticks
    }

    /// Returns the distance of a value from the top of the picture.
    pub(super) fn y(&self, value: f64) -> f64 {
        let scaled = |value: f64| if self.is_logarithmic { value.max(1e-9).log10() } else { value };
        let low = scaled(self.ticks[0]);
        let high = scaled(self.ticks[self.ticks.len() - 1]);
        HEIGHT * (1.0 - (scaled(value) - low) / (high - low)).clamp(0.0, 1.0)
    }
}

fn multiples(least: f64, most: f64) -> Vec<f64> {
    let wanted = if most > least { ((most - least) / 4.0).max(1e-3) } else { 0.25 };
    let power = 10_f64.powf(wanted.log10().floor());
    let steps = [1.0, 2.0, 5.0, 10.0].map(|factor| factor * power);
    let step = steps.into_iter().find(|step| *step >= wanted).unwrap_or(wanted);
    let first = (least / step).floor() * step;
    let ticks = (0..8).map(|index| first + f64::from(index) * step);
    ticks
        .enumerate()
        .take_while(|(index, tick)| *index < 3 || tick - step < most)
        .map(|it| it.1)
        .collect()
}

/// Returns up to six powers of ten, from 1 or more, the last of which is at least `most`.
fn powers(most: f64) -> Vec<f64> {
    let top = most.max(100.0).log10().ceil();
    let exponents = (0..6).rev().map(|below| top - f64::from(below));
    exponents.filter(|it| *it >= 0.0).map(|it| 10_f64.powf(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_cover_all_values() {
        let ticks =
            |values: &[f64], is_logarithmic| Axis::of(values.iter().copied(), is_logarithmic).ticks;
        assert_eq!(ticks(&[12_480.0], false), [0.0, 5e3, 10e3, 15e3]);
        assert_eq!(ticks(&[], false), [0.0, 0.5, 1.0]);
        assert_eq!(ticks(&[-3.0, 4.0], false), [-4.0, -2.0, 0.0, 2.0, 4.0]);
        assert_eq!(ticks(&[41.0, 4_200.0, f64::NAN], true), [1.0, 10.0, 100.0, 1e3, 1e4]);
    }
}
