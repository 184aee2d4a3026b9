//! Values of members, and the state of a member while its structure is decoded.

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess};
use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::wire::report::{Constraint, DisplayedValue, Path, Report};

/// The state of one member while its structure is read.
pub(crate) enum Slot<T> {
    /// Not read yet.
    Unset,
    /// Read as `null`.
    Null,
    /// Read, but the value violates a constraint. The violation is already reported.
    Bad,
    Good(T),
}

/// A value of the JSON format.
pub(crate) trait Wire: Sized {
    /// Constraints that a member can put on a value of this type.
    type Limits: Copy;

    /// Writes the value as JSON.
    fn encode<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;

    /// Reads the value from JSON. A wrong JSON type is an error; a violated constraint is added to
    /// `report`.
    fn decode<'de, D: Deserializer<'de>>(
        deserializer: D,
        limits: &Self::Limits,
        at: &Path<'_>,
        report: &mut Report,
    ) -> Result<Slot<Self>, D::Error>;

    /// Maximum size of the value as JSON, in bytes, if no string needs escapes. Responses are
    /// written into a buffer of this size: a buffer that has to grow would leave a copy of its
    /// secrets in freed memory.
    fn size(&self) -> usize;

    /// True if the value is empty, so that a `plain` member is omitted.
    fn is_empty(&self) -> bool {
        false
    }
}

/// Adapter from [`Wire::encode`] to `serde`.
pub(crate) struct Encoded<'a, T>(pub(crate) &'a T);

impl<T: Wire> Serialize for Encoded<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.encode(serializer)
    }
}

/// Adapter from [`Wire::decode`] to `serde`.
pub(crate) struct Decoding<'a, T: Wire> {
    pub(crate) limits: &'a T::Limits,
    pub(crate) at: &'a Path<'a>,
    pub(crate) report: &'a mut Report,
}

impl<'de, T: Wire> DeserializeSeed<'de> for Decoding<'_, T> {
    type Value = Slot<T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Slot<T>, D::Error> {
        T::decode(deserializer, self.limits, self.at, self.report)
    }
}

impl<T: Wire> Slot<T> {
    /// Reads the next value of `map` into this slot.
    pub(crate) fn fill<'de, A: MapAccess<'de>>(
        &mut self,
        map: &mut A,
        limits: &T::Limits,
        at: &Path<'_>,
        report: &mut Report,
    ) -> Result<(), A::Error> {
        if !matches!(self, Self::Unset) {
            return Err(A::Error::custom("A member is given more than once"));
        }
        *self = map.next_value_seed(Decoding { limits, at, report })?;
        Ok(())
    }

    /// Returns the value of a required member; `None` after a violation was reported.
    pub(crate) fn required(self, at: &Path<'_>, report: &mut Report) -> Option<T> {
        match self {
            Self::Good(value) => Some(value),
            Self::Bad => None,
            Self::Unset | Self::Null => {
                report.violation(at, &DisplayedValue::Null, &Constraint::NotNull);
                None
            }
        }
    }

    /// Returns the value of an optional member. The outer `None` means that a violation was
    /// reported.
    #[allow(clippy::option_option)] // outer: the result of reading; inner: the member
    pub(crate) fn optional(self) -> Option<Option<T>> {
        match self {
            Self::Good(value) => Some(Some(value)),
            Self::Bad => None,
            Self::Unset | Self::Null => Some(None),
        }
    }

    /// Returns the value of a list, map or flag for which absent and empty mean the same.
    pub(crate) fn or_empty(self) -> Option<T>
    where
        T: Default,
    {
        self.optional().map(Option::unwrap_or_default)
    }
}

/// Size in bytes of the member `name`, with its quotes, colon and comma.
pub(crate) fn size<T: Wire>(name: &'static str, value: &T) -> usize {
    name.len() + 4 + value.size()
}

/// Writes the member `name`.
pub(crate) fn write<T: Wire, M: SerializeMap>(
    map: &mut M,
    name: &'static str,
    value: &T,
) -> Result<(), M::Error> {
    map.serialize_entry(name, &Encoded(value))
}
