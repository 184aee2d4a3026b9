//! The values of expressions (Amazon CloudWatch User Guide, "Using math expressions").

use std::collections::BTreeMap;

use meridian_model::ServiceError;
use meridian_system::workload::Budget;

use crate::metrics::expression::{DEPTH_MAX, Expression, Filler, Function};
use crate::metrics::queries::is_found;
use crate::metrics::reader::Window;

type Computed<T = Operand> = Result<T, String>;

/// The memory of a line and of each point, with the copy that other expressions can use.
const LINE_BYTES: usize = 1_000;
const POINT_BYTES: usize = 40;

const NEEDS_WHOLE_RANGE: &str =
    "SUM of one time series and FILL with REPEAT need a shorter range, or fewer queries";

pub(super) fn error(id: &str, reason: &str) -> ServiceError {
    ServiceError::validation(format!("Error in expression '{id}': {reason}."))
}

/// A time series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Line {
    /// The index of the metric that it comes from.
    pub(crate) metric: usize,
    /// In minutes.
    pub(crate) period: u64,
    /// The quota whose use it counts.
    pub(crate) quota: Option<f64>,
    /// By the first minute of each period.
    pub(crate) points: BTreeMap<u64, f64>,
}

impl Line {
    /// Returns a line with other points. Those that are not finite are left out.
    fn with(&self, points: impl Iterator<Item = (u64, f64)>) -> Self {
        let points = points.filter(|(_, value)| value.is_finite()).collect();
        Self { points, ..*self }
    }

    fn at(&self, minute: u64) -> f64 {
        self.points.get(&minute).copied().unwrap_or_default()
    }

    /// Combines two lines. A point that only one of them has counts as 0 in the other.
    fn combined(&self, operator: char, other: &Self) -> Self {
        let minutes = self.points.keys().chain(other.points.keys());
        self.with(minutes.map(|at| (*at, compute(self.at(*at), operator, other.at(*at)))))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operand {
    Number(f64),
    Line(Line),
    Lines(Vec<Line>),
}

fn compute(left: f64, operator: char, right: f64) -> f64 {
    match operator {
        '+' => left + right,
        '-' => left - right,
        '*' => left * right,
        _ => left / right,
    }
}

pub(super) struct Evaluator<'a> {
    metrics: Vec<(&'a str, Line)>,
    expressions: &'a BTreeMap<String, Expression>,
    results: BTreeMap<&'a str, Operand>,
    window: &'a Window,
    /// The number of points that may still be computed.
    points_left: usize,
    budget: &'a Budget,
    depth: usize,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        metrics: Vec<(&'a str, Line)>,
        expressions: &'a BTreeMap<String, Expression>,
        window: &'a Window,
        points_left: usize,
        budget: &'a Budget,
    ) -> Self {
        Self {
            metrics,
            expressions,
            results: BTreeMap::new(),
            window,
            points_left,
            budget,
            depth: 0,
        }
    }

    /// Returns the result of the query with this ID.
    pub(super) fn query(&mut self, id: &str) -> Computed {
        if let Some((_, line)) = self.metrics.iter().find(|(known, _)| *known == id) {
            return Ok(Operand::Line(line.clone()));
        }
        if let Some(result) = self.results.get(id) {
            return Ok(result.clone());
        }
        let found = self.expressions.get_key_value(id);
        let (id, expression) = found.ok_or_else(|| format!("no query has the Id {id}"))?;
        if self.depth == DEPTH_MAX {
            return Err(format!(
                "it depends on itself, or on a chain of more than {DEPTH_MAX} others"
            ));
        }
        self.depth += 1;
        let result = self.evaluate(expression)?;
        self.depth -= 1;
        self.results.insert(id, result.clone());
        Ok(result)
    }

    fn charge(&mut self, line: Line) -> Computed<Line> {
        let left = self.points_left.checked_sub(line.points.len() + 1);
        self.points_left =
            left.ok_or("it needs too many points; use fewer queries or longer periods")?;
        let allocated = self.budget.allocate(LINE_BYTES + POINT_BYTES * line.points.len());
        allocated.map_err(|_| "it needs too much memory; use fewer time series")?;
        Ok(line)
    }

    /// Applies `change` to the line or to each of the lines.
    fn map(
        &mut self,
        operand: Operand,
        mut change: impl FnMut(Line) -> Computed<Line>,
    ) -> Computed {
        match operand {
            Operand::Number(_) => Err("a function needs a time series, not a number".to_owned()),
            Operand::Line(line) => self.charge(change(line)?).map(Operand::Line),
            Operand::Lines(lines) => {
                let lines = lines.into_iter().map(|line| self.charge(change(line)?));
                lines.collect::<Computed<_>>().map(Operand::Lines)
            }
        }
    }

    fn evaluate(&mut self, expression: &Expression) -> Computed {
        match expression {
            Expression::Number(number) => Ok(Operand::Number(*number)),
            Expression::Query(id) => match self.query(id)? {
                number @ Operand::Number(_) => Ok(number),
                lines @ (Operand::Line(_) | Operand::Lines(_)) => self.map(lines, Ok),
            },
            Expression::Metrics => {
                let named = self.metrics.iter().filter(|(id, _)| !is_found(id));
                let lines = named.map(|(_, line)| line.clone()).collect();
                self.map(Operand::Lines(lines), Ok)
            }
            Expression::List(items) => self.list(items),
            Expression::Search(..) => Err("an alarm can't use SEARCH".to_owned()),
            Expression::Chain(first, rest) => {
                rest.iter().try_fold(self.evaluate(first)?, |left, (operator, right)| {
                    let right = self.evaluate(right)?;
                    self.combine(left, *operator, right)
                })
            }
            Expression::Call(function, argument) => {
                let argument = self.evaluate(argument)?;
                self.call(*function, argument)
            }
            Expression::Fill(gapped, filler) => self.fill(gapped, filler),
        }
    }

    fn list(&mut self, items: &[Expression]) -> Computed {
        let mut lines = Vec::new();
        for item in items {
            match self.evaluate(item)? {
                Operand::Number(_) => return Err("a list can have only time series".to_owned()),
                Operand::Line(line) => lines.push(line),
                Operand::Lines(more) => lines.extend(more),
            }
        }
        Ok(Operand::Lines(lines))
    }

    fn combine(&mut self, left: Operand, operator: char, right: Operand) -> Computed {
        let each = |line: Line, change: &dyn Fn(f64) -> f64| {
            Ok(line.with(line.points.iter().map(|(at, value)| (*at, change(*value)))))
        };
        match (left, right) {
            (Operand::Number(left), Operand::Number(right)) => {
                Ok(Operand::Number(compute(left, operator, right)))
            }
            (Operand::Number(left), right) => {
                self.map(right, |line| each(line, &|right| compute(left, operator, right)))
            }
            (left, Operand::Number(right)) => {
                self.map(left, |line| each(line, &|left| compute(left, operator, right)))
            }
            (left, Operand::Line(right)) => {
                self.map(left, |left| Ok(left.combined(operator, &right)))
            }
            (Operand::Line(left), right) => self.map(right, |right| {
                Ok(Line { metric: right.metric, ..left.combined(operator, &right) })
            }),
            (Operand::Lines(_), Operand::Lines(_)) => {
                Err("two lists cannot be combined".to_owned())
            }
        }
    }

    #[allow(clippy::cast_precision_loss)]
    fn call(&mut self, function: Function, argument: Operand) -> Computed {
        let window = self.window;
        match (function, argument) {
            (Function::Sum, Operand::Line(_)) if window.is_part => {
                Err(NEEDS_WHOLE_RANGE.to_owned())
            }
            (Function::Sum, Operand::Line(line)) => Ok(Operand::Number(line.points.values().sum())),
            (Function::Sum, Operand::Lines(lines)) => {
                let mut lines = lines.into_iter();
                let Some(first) = lines.next() else { return Ok(Operand::Lines(Vec::new())) };
                lines
                    .try_fold(first, |sum, line| self.charge(sum.combined('+', &line)))
                    .map(Operand::Line)
            }
            (Function::Period, Operand::Line(line)) => {
                Ok(Operand::Number(line.period as f64 * 60.0))
            }
            (Function::RemoveEmpty, Operand::Lines(mut lines)) => {
                // A line that is empty in this slice may have points in another.
                lines.retain(|line| window.is_part || !line.points.is_empty());
                Ok(Operand::Lines(lines))
            }
            (Function::RemoveEmpty, line @ Operand::Line(_)) => Ok(line),
            (Function::Sum | Function::Period | Function::RemoveEmpty, _) => {
                Err("a function needs a time series".to_owned())
            }
            (Function::ServiceQuota, argument) => self.map(argument, |line| {
                let quota = line.quota.ok_or("SERVICE_QUOTA needs the usage metric of a quota")?;
                Ok(line.with(window.starts(line.period).map(|at| (at, quota))))
            }),
        }
    }

    fn fill(&mut self, gapped: &Expression, filler: &Filler) -> Computed {
        let gapped = self.evaluate(gapped)?;
        let filler = match filler {
            Filler::Repeat if self.window.is_part => return Err(NEEDS_WHOLE_RANGE.to_owned()),
            Filler::Repeat => None,
            Filler::With(expression) => Some(self.evaluate(expression)?),
        };
        let window = self.window;
        self.map(gapped, |line| {
            let value = |at: u64| match &filler {
                None => line.points.range(..at).next_back().map(|(_, value)| *value),
                Some(Operand::Number(number)) => Some(*number),
                Some(Operand::Line(other)) => other.points.get(&at).copied(),
                Some(Operand::Lines(_)) => None,
            };
            let point = |at| Some((at, line.points.get(&at).copied().or_else(|| value(at))?));
            Ok(line.with(window.starts(line.period).filter_map(point)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Evaluates an expression over four minutes. `a` lacks the second one, `b` has only the first
    /// two.
    fn points(text: &str) -> Computed<Vec<(u64, f64)>> {
        let line = |quota, points: &[(u64, f64)]| Line {
            metric: 0,
            period: 1,
            quota,
            points: points.iter().copied().collect(),
        };
        let metrics = vec![
            ("a", line(Some(2.0), &[(0, 60.0), (2, 120.0), (3, 6.0)])),
            ("b", line(None, &[(0, 2.0), (1, 3.0)])),
        ];
        let expressions = [("e".to_owned(), Expression::parse(text)?)].into();
        match Evaluator::new(metrics, &expressions, &Window::whole(0..4), 200, &Budget::default())
            .query("e")?
        {
            Operand::Line(line) => Ok(line.points.into_iter().collect()),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn operators_and_functions_follow_cloudwatch() {
        for (text, expected) in [
            ("1 + b * -2", vec![(0, -3.0), (1, -5.0)]),
            ("10 - b - 1", vec![(0, 7.0), (1, 6.0)]),
            ("a / b", vec![(0, 30.0), (1, 0.0)]),
            ("SUM([a, b])", vec![(0, 62.0), (1, 3.0), (2, 120.0), (3, 6.0)]),
            ("SUM(METRICS() * 2)", vec![(0, 124.0), (1, 6.0), (2, 240.0), (3, 12.0)]),
            ("b / SUM(b)", vec![(0, 0.4), (1, 0.6)]),
            ("FILL(b, 0)", vec![(0, 2.0), (1, 3.0), (2, 0.0), (3, 0.0)]),
            ("FILL(a, REPEAT)", vec![(0, 60.0), (1, 60.0), (2, 120.0), (3, 6.0)]),
            ("(a/PERIOD(a))/SERVICE_QUOTA(a)*100", vec![(0, 50.0), (1, 0.0), (2, 100.0), (3, 5.0)]),
        ] {
            assert_eq!(points(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn mistakes_and_limits_name_their_cause() {
        let deep = format!("{}a{}", "(".repeat(900), ")".repeat(900));
        let long = format!("a{}", "+a".repeat(900));
        for (text, cause) in [
            ("e + 1", "depends on itself"),
            ("c", "no query has the Id c"),
            ("RATE(a)", "RATE is not supported"),
            ("SERVICE_QUOTA(b)", "usage metric"),
            ("a +", "a value is missing"),
            ("a b", "unexpected 'b'"),
            (&deep, "more than 16 levels"),
            (&long, "too many points"),
        ] {
            assert!(points(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
