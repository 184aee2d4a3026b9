//! The parameters of a request, in the same form for all protocols.
//!
//! The query protocol has only texts, so a number, a flag or a time may also be a text. Each
//! parameter is taken once. Those that remain are not supported, and the request is refused.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use meridian_model::{ErrorCode, ServiceError, Timestamp};
use serde_json::{Map, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::Result;
use crate::recording::{is_recorded, is_scalar};
use crate::text::shortened;

/// The end of the year 9999, in seconds.
const TIME_MAX: f64 = 253_402_300_799.0;

/// The members of a request, or of a structure in it.
#[derive(Debug)]
pub(crate) struct Input {
    /// The names of the enclosing members, each followed by a dot.
    path: String,
    members: Map<String, Value>,
}

/// Returns the error for a value that the operation cannot use.
pub(crate) fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::InvalidParameterValue, message)
}

/// Returns the error for parameters that contradict each other.
pub(crate) fn contradiction(message: impl Into<String>) -> ServiceError {
    ServiceError::new(ErrorCode::InvalidParameterCombination, message)
}

/// Returns the error for something that AWS has, but Meridian does not.
pub(crate) fn unsupported(what: &str) -> ServiceError {
    invalid(format!("{what} is not supported by Meridian."))
}

impl Input {
    pub(crate) fn new(members: Map<String, Value>) -> Self {
        Self { path: String::new(), members }
    }

    /// Refuses the members that were not taken.
    pub(crate) fn finish(self) -> Result<()> {
        match self.members.iter().find(|(_, value)| !is_empty(value)) {
            Some((name, _)) => {
                Err(unsupported(&format!("The parameter {}{}", self.path, shortened(name, 100))))
            }
            None => Ok(()),
        }
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        debug_assert!(is_recorded(&self.path, name), "audit records would lack {name}");
        self.members.remove(name).filter(|value| !value.is_null())
    }

    fn take_scalar(&mut self, name: &str) -> Option<Value> {
        debug_assert!(is_scalar(name), "audit records could have {name} as a string");
        self.take(name)
    }

    /// Returns the error for a member that breaks a constraint of the API model.
    pub(crate) fn violation(&self, name: &str, constraint: &str) -> ServiceError {
        ServiceError::validation(format!(
            "1 validation error detected: Value at '{}{name}' failed to satisfy constraint: \
             Member must {constraint}",
            self.path
        ))
    }

    /// Returns the member that `read` takes, or an error if there is none.
    pub(crate) fn required<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self, &str) -> Result<Option<T>>,
    ) -> Result<T> {
        read(self, name)?.ok_or_else(|| {
            let message = format!("The parameter {}{name} is required.", self.path);
            ServiceError::new(ErrorCode::MissingParameter, message)
        })
    }

    fn text_of(&self, name: &str, value: Value, length: &RangeInclusive<usize>) -> Result<String> {
        let Value::String(text) = value else { return Err(self.violation(name, "be a string")) };
        if length.contains(&text.chars().count()) {
            return Ok(text);
        }
        let (least, most) = (length.start(), length.end());
        Err(self.violation(name, &format!("have a length between {least} and {most}")))
    }

    pub(crate) fn text(
        &mut self,
        name: &str,
        length: RangeInclusive<usize>,
    ) -> Result<Option<String>> {
        self.take(name).map(|value| self.text_of(name, value, &length)).transpose()
    }

    pub(crate) fn required_text(
        &mut self,
        name: &str,
        length: RangeInclusive<usize>,
    ) -> Result<String> {
        self.required(name, |input, name| input.text(name, length))
    }

    pub(crate) fn choice(
        &mut self,
        name: &str,
        values: &[&'static str],
    ) -> Result<Option<&'static str>> {
        let Some(given) = self.take(name) else { return Ok(None) };
        let found = values.iter().find(|value| given == **value).copied();
        let constraint = || format!("satisfy enum value set: [{}]", values.join(", "));
        found.map(Some).ok_or_else(|| self.violation(name, &constraint()))
    }

    fn number_of(&self, name: &str, value: &Value) -> Result<f64> {
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        number.filter(|it| it.is_finite()).ok_or_else(|| self.violation(name, "be a finite number"))
    }

    pub(crate) fn number(&mut self, name: &str) -> Result<Option<f64>> {
        self.take(name).map(|value| self.number_of(name, &value)).transpose()
    }

    pub(crate) fn integer(
        &mut self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>> {
        let Some(value) = self.take_scalar(name) else { return Ok(None) };
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let number = number.and_then(|it| u32::try_from(it).ok()).filter(|it| range.contains(it));
        let constraint = || format!("be an integer between {} and {}", range.start(), range.end());
        number.map(Some).ok_or_else(|| self.violation(name, &constraint()))
    }

    pub(crate) fn flag(&mut self, name: &str) -> Result<Option<bool>> {
        let Some(value) = self.take_scalar(name) else { return Ok(None) };
        let flag = value.as_bool().or_else(|| value.as_str()?.parse().ok());
        flag.map(Some).ok_or_else(|| self.violation(name, "be true or false"))
    }

    /// Takes a flag that is supported only if it is false.
    pub(crate) fn refuse_flag(&mut self, name: &str) -> Result<()> {
        if self.flag(name)? == Some(true) { Err(unsupported(name)) } else { Ok(()) }
    }

    /// Takes seconds since 1970, or a date of ISO 8601. Earlier times count as that year's first.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
    pub(crate) fn time(&mut self, name: &str) -> Result<Option<Timestamp>> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let date = value.as_str().and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok());
        let seconds = match date {
            Some(date) => date.unix_timestamp_nanos() as f64 / 1e9,
            None => self.number_of(name, &value).map_err(|_| self.violation(name, "be a time"))?,
        };
        Ok(Some(Timestamp::from_millis((seconds.clamp(0.0, TIME_MAX) * 1000.0).round() as u64)))
    }

    fn items(&mut self, name: &str, most: usize) -> Result<Vec<Value>> {
        match self.take(name).filter(|value| !is_empty(value)) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) if items.len() <= most => Ok(items),
            Some(_) => Err(self.violation(name, &format!("be a list of at most {most} items"))),
        }
    }

    pub(crate) fn texts(
        &mut self,
        name: &str,
        most: usize,
        length: RangeInclusive<usize>,
    ) -> Result<Vec<String>> {
        let items = self.items(name, most)?;
        items.into_iter().map(|item| self.text_of(name, item, &length)).collect()
    }

    pub(crate) fn numbers(&mut self, name: &str, most: usize) -> Result<Vec<f64>> {
        self.items(name, most)?.iter().map(|item| self.number_of(name, item)).collect()
    }

    fn read<T>(
        &self,
        name: &str,
        value: Value,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let Value::Object(members) = value else {
            return Err(self.violation(name, "be a structure"));
        };
        let mut input = Self { path: format!("{}{name}.", self.path), members };
        let result = read(&mut input)?;
        input.finish().map(|()| result)
    }

    pub(crate) fn structure<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.take(name).map(|value| self.read(name, value, read)).transpose()
    }

    pub(crate) fn structures<T>(
        &mut self,
        name: &str,
        most: usize,
        mut read: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let items = self.items(name, most)?;
        items.into_iter().map(|item| self.read(name, item, &mut read)).collect()
    }

    /// Takes a map. `read` gets it as a structure, and the key of one entry.
    pub(crate) fn map<T>(
        &mut self,
        name: &str,
        most: usize,
        read: impl Fn(&mut Self, &str) -> Result<Option<T>>,
    ) -> Result<BTreeMap<String, T>> {
        let Some(value) = self.take(name).filter(|value| !is_empty(value)) else {
            return Ok(BTreeMap::new());
        };
        self.read(name, value, |entries| {
            let keys: Vec<String> = entries.members.keys().cloned().collect();
            if keys.len() > most || keys.iter().any(|key| !(1..=256).contains(&key.len())) {
                let constraint = format!("have at most {most} keys of 1 to 256 bytes");
                return Err(self.violation(name, &constraint));
            }
            keys.into_iter().map(|key| Ok((key.clone(), entries.required(&key, &read)?))).collect()
        })
    }
}

/// Returns whether a value says nothing. The query protocol sends an empty list as an empty text.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}
