//! The places of Regions on an ellipse, and of the labels on their links.

use std::f64::consts::PI;

use crate::ui::format::real;

pub(super) const BOX_WIDTH: f64 = 196.0;
pub(super) const BOX_HEIGHT: f64 = 96.0;
pub(super) const LABEL_HEIGHT: f64 = 22.0;
const MARGIN: f64 = 26.0;
const NARROW_WIDTH: f64 = 440.0;
const NARROW_MARGIN: f64 = 12.0;
/// Leaves room for a label between one box and the next.
const NARROW_STEP: f64 = BOX_HEIGHT + LABEL_HEIGHT + 12.0;
/// The places that a label tries, as shares of its line. Diagonals cross in the middle.
const SHARES: [f64; 10] = [0.5, 0.64, 0.36, 0.57, 0.43, 0.7, 0.3, 0.76, 0.24, 1.0 / 6.0];

/// A rectangle, by its centre.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Area {
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) width: f64,
    pub(super) height: f64,
}

impl Area {
    pub(super) fn left(self) -> f64 {
        (self.x - self.width / 2.0).round()
    }

    pub(super) fn top(self) -> f64 {
        (self.y - self.height / 2.0).round()
    }

    fn overlaps(self, other: Self) -> bool {
        (self.x - other.x).abs() < self.width.midpoint(other.width) + 2.0
            && (self.y - other.y).abs() < self.height.midpoint(other.height) + 2.0
    }
}

/// The size of a map, and everything on it.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) width: f64,
    pub(super) height: f64,
    pub(super) boxes: Vec<Area>,
    labels: Vec<Area>,
}

impl Layout {
    /// Places some Regions clockwise, from the upper left.
    pub(super) fn of(count: usize) -> Self {
        let (width, height) = match count {
            ..=2 => (680.0, 200.0),
            3 | 4 => (680.0, 344.0),
            5 | 6 => (860.0, 500.0),
            7.. => (real(count) * 130.0, real(count) * 70.0),
        };
        let angle = |index| PI * ((2.0 * real(index) - 1.0) / real(count) - 0.5);
        let xs = spread((0..count).map(|index| angle(index).cos()).collect(), width, BOX_WIDTH);
        let ys = spread((0..count).map(|index| angle(index).sin()).collect(), height, BOX_HEIGHT);
        let area = |(x, y)| Area { x, y, width: BOX_WIDTH, height: BOX_HEIGHT };
        Self { width, height, boxes: xs.zip(ys).map(area).collect(), labels: Vec::new() }
    }

    /// Places some Regions from top to bottom, on alternating sides, for a phone.
    pub(super) fn narrow(count: usize) -> Self {
        let sides =
            [NARROW_MARGIN + BOX_WIDTH / 2.0, NARROW_WIDTH - NARROW_MARGIN - BOX_WIDTH / 2.0];
        let area = |index: usize| Area {
            x: sides[index % 2],
            y: NARROW_MARGIN + BOX_HEIGHT / 2.0 + real(index) * NARROW_STEP,
            width: BOX_WIDTH,
            height: BOX_HEIGHT,
        };
        let height = 2.0 * NARROW_MARGIN + BOX_HEIGHT + real(count.saturating_sub(1)) * NARROW_STEP;
        Self {
            width: NARROW_WIDTH,
            height,
            boxes: (0..count).map(area).collect(),
            labels: Vec::new(),
        }
    }

    /// Reserves a place for a label on the line between two boxes; a free one if there is any.
    pub(super) fn label(&mut self, one: usize, other: usize, width: f64) -> Area {
        let from = self.boxes[one];
        let to = self.boxes[other];
        let at = |share: f64| Area {
            x: (from.x + (to.x - from.x) * share).round(),
            y: (from.y + (to.y - from.y) * share).round(),
            width,
            height: LABEL_HEIGHT,
        };
        let middle = at(0.5);
        let off_centre = (middle.x - self.width / 2.0).hypot(middle.y - self.height / 2.0);
        let is_diagonal = self.boxes.len() > 3 && off_centre < 2.0;
        let is_free =
            |area: &Area| !self.boxes.iter().chain(&self.labels).any(|it| it.overlaps(*area));
        let mut places = SHARES.into_iter().skip(is_diagonal.into()).map(at);
        let area = places.find(is_free).unwrap_or(middle);
        self.labels.push(area);
        area
    }
}

/// Stretches some centres, so that their boxes of `size` fill `room`.
fn spread(values: Vec<f64>, room: f64, size: f64) -> impl Iterator<Item = f64> {
    let least = values.iter().copied().fold(f64::MAX, f64::min);
    let range = values.iter().copied().fold(f64::MIN, f64::max) - least;
    values.into_iter().map(move |value| {
        let share = if range < 1e-6 { 0.5 } else { (value - least) / range };
        (MARGIN + size / 2.0 + share * (room - size - 2.0 * MARGIN)).round()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_overlaps() {
        for mut layout in (1..=16).map(Layout::of).chain((1..=4).map(Layout::narrow)) {
            let count = layout.boxes.len();
            for one in (0..count).filter(|_| count <= 6) {
                for other in one + 1..count {
                    layout.label(one, other, 62.0);
                }
            }
            let all = [layout.boxes, layout.labels].concat();
            for (index, area) in all.iter().enumerate() {
                assert!(!all[..index].iter().any(|it| it.overlaps(*area)), "{count}: {area:?}");
            }
        }
    }
}
