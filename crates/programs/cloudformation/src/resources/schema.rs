//! The properties that a resource type accepts.
//!
//! Templates are loose about types: `"7"` and `7` are the same. [`normalize`] gives each value one
//! form, so that equal properties compare equal and can go straight into requests.

use serde_json::{Map, Value};

use crate::template::error::{self, Locate as _, Result, invalid};
use crate::template::evaluator::{UNKNOWN, is_unknown};
use crate::template::functions::{flag, list, text};
use crate::template::missing;

/// A resource can need a request for each item of a list, and each request can repeat a string.
const ITEMS_MAX: usize = 100;
const STRING_BYTES_MAX: usize = 128 << 10;

pub(crate) type Properties = Map<String, Value>;

#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Text,
    /// A string with at least and at most this many characters.
    Sized(usize, usize),
    Choice(&'static [&'static str]),
    /// Like `Choice`, where AWS has further choices.
    Supported(&'static [&'static str]),
    /// A whole number in this range.
    Integer(i64, i64),
    Number,
    Flag,
    /// A map or a JSON string, which becomes a JSON string.
    Json,
    /// Like `Json`, but its numbers and flags become strings too.
    Policy,
    List(&'static Shape),
    Object(&'static [Property]),
    /// A map of strings with any keys.
    TextMap,

    /// A property that AWS has and Meridian doesn't.
    Unsupported,
}

/// How a property gets its value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mutability {
    /// The request that creates the resource sets it, and an update can change it.
    Mutable,
    /// Further requests set it once the resource exists.
    SetLater,
    /// Changing it replaces the resource.
    Replacing,
    /// Changing it fails the update.
    Fixed,
}

#[derive(Clone, Copy)]
pub(crate) struct Property {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    is_required: bool,
    /// True if the resource is still useful, and allows nothing more, without it or its items.
    pub(crate) is_dispensable: bool,
    default: Option<&'static str>,
    pub(crate) mutability: Mutability,
}

pub(super) const fn optional(name: &'static str, shape: Shape) -> Property {
    Property {
        name,
        shape,
        is_required: false,
        is_dispensable: false,
        default: None,
        mutability: Mutability::Mutable,
    }
}

pub(super) const fn required(name: &'static str, shape: Shape) -> Property {
    Property { is_required: true, ..optional(name, shape) }
}

pub(super) const fn unsupported(name: &'static str) -> Property {
    optional(name, Shape::Unsupported)
}

impl Property {
    pub(super) const fn set_later(self) -> Self {
        Self { mutability: Mutability::SetLater, ..self }
    }

    pub(super) const fn replacing(self) -> Self {
        Self { mutability: Mutability::Replacing, ..self }
    }

    pub(super) const fn fixed(self) -> Self {
        Self { mutability: Mutability::Fixed, ..self }
    }

    pub(super) const fn dispensable(self) -> Self {
        Self { is_dispensable: true, ..self }
    }

    pub(super) const fn or(self, default: &'static str) -> Self {
        Self { default: Some(default), ..self }
    }
}

pub(super) const TEXTS: Shape = Shape::List(&Shape::Text);
pub(super) const COUNT: Shape = Shape::Integer(0, i64::MAX);
pub(super) const TAGS: Property = optional(
    "Tags",
    Shape::List(&Shape::Object(&[
        required("Key", Shape::Sized(1, 128)),
        required("Value", Shape::Sized(0, 256)),
    ])),
)
.dispensable();

pub(super) fn normalize(schema: &[Property], value: &Value) -> Result<Properties> {
    if value.is_string() {
        missing::require_none(value)?;
    }
    let given = map(value)?;
    if let Some(name) = given.keys().find(|name| schema.iter().all(|it| it.name != *name)) {
        return Err(invalid("There is no such property.")).at(name);
    }
    let mut properties = Properties::new();
    for Property { name, shape, is_required, default, .. } in schema {
        let default = default.map(Value::from);
        match given.get(*name).or(default.as_ref()) {
            Some(value) => _ = properties.insert((*name).to_owned(), shape.read(value).at(name)?),
            None if *is_required => return Err(invalid("This property is required.")).at(name),
            None => {}
        }
    }
    Ok(properties)
}

impl Shape {
    pub(crate) fn read(self, value: &Value) -> Result<Value> {
        match self.convert(value)? {
            Value::String(text) if text.len() > STRING_BYTES_MAX => {
                Err(invalid(format!("Expected at most {STRING_BYTES_MAX} bytes.")))
            }
            Value::Array(items) if items.len() > ITEMS_MAX => {
                Err(invalid(format!("Expected at most {ITEMS_MAX} items.")))
            }
            converted => Ok(converted),
        }
    }

    fn convert(self, value: &Value) -> Result<Value> {
        // Lists and maps find their missing values themselves, with a more exact location.
        if value.is_string() || matches!(self, Self::Json | Self::Policy) {
            missing::require_none(value)?;
        }
        Ok(match self {
            Self::Unsupported => {
                return Err(error::unsupported("Meridian doesn't support this property."));
            }
            _ if value.is_string() && is_unknown(value) => UNKNOWN.into(),
            Self::Text => text(value)?.into(),
            Self::Sized(least, most) => {
                let fits = |text: &String| (least..=most).contains(&text.chars().count());
                let expected = || invalid(format!("Expected {least} to {most} characters."));
                Some(text(value)?).filter(fits).ok_or_else(expected)?.into()
            }
            Self::Choice(choices) => {
                let expected = || invalid(format!("Expected one of {}.", choices.join(", ")));
                (*choices.iter().find(|choice| value == **choice).ok_or_else(expected)?).into()
            }
            Self::Supported(choices) if choices.iter().any(|choice| value == *choice) => {
                value.clone()
            }
            Self::Supported(choices) => {
                let message = format!("Meridian supports only {}.", choices.join(" and "));
                return Err(error::unsupported(message));
            }
            Self::Integer(least, most) => {
                let number = text(value)?.parse().ok().filter(|it| (least..=most).contains(it));
                let expected = || invalid(format!("Expected an integer from {least} to {most}."));
                number.ok_or_else(expected)?.into()
            }
            Self::Number => {
                let number = text(value)?.parse().ok().and_then(serde_json::Number::from_f64);
                number.ok_or_else(|| invalid("Expected a number."))?.into()
            }
            Self::Flag => flag(value)?.into(),
            Self::Json | Self::Policy if is_unknown(value) => UNKNOWN.into(),
            Self::Json | Self::Policy if value.is_string() => value.clone(),
            Self::Json => map(value).map(|_| value.to_string())?.into(),
            Self::Policy => map(value).map(|_| with_strings(value).to_string())?.into(),
            Self::List(item) => {
                let items = list(value)?.iter().enumerate();
                items.map(|(index, value)| item.read(value).at(index)).collect::<Result<_>>()?
            }
            Self::Object(schema) => normalize(schema, value)?.into(),
            Self::TextMap => {
                let entries = map(value)?.iter();
                entries
                    .map(|(key, it)| Ok((key, Self::Text.read(it).at(key)?)))
                    .collect::<Result<_>>()?
            }
        })
    }
}

fn map(value: &Value) -> Result<&Map<String, Value>> {
    value.as_object().ok_or_else(|| invalid("Expected a map."))
}

fn with_strings(value: &Value) -> Value {
    match value {
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        Value::Array(items) => items.iter().map(with_strings).collect(),
        Value::Object(fields) => fields.iter().map(|(key, it)| (key, with_strings(it))).collect(),
        Value::Null | Value::String(_) => value.clone(),
    }
}
