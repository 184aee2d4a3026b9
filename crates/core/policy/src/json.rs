//! JSON values of policies. Objects keep the order of their members and cannot have two members of
//! the same name.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// A JSON value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    /// Kept as text, because each condition operator parses it in its own way.
    Number(String),
    Text(String),
    List(Vec<Self>),
    Object(Vec<(String, Self)>),
}

impl Json {
    /// Parses `text`. Returns `None` if it is not valid JSON, if an object has two members of the
    /// same name, or if the nesting is deeper than 128 levels.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The items of a list, or the value itself as the only item.
    pub(crate) fn one_or_many(&self) -> &[Self] {
        if let Self::List(values) = self { values } else { std::slice::from_ref(self) }
    }

    /// The members of an object; none for other values.
    pub(crate) fn members(&self) -> &[(String, Self)] {
        if let Self::Object(members) = self { members } else { &[] }
    }

    /// The strings of a list, or the only string; `None` if there is any other value.
    pub(crate) fn texts(&self) -> Option<Vec<&str>> {
        self.one_or_many()
            .iter()
            .map(|value| if let Self::Text(text) = value { Some(&**text) } else { None })
            .collect()
    }

    /// The text of a string, a boolean or a number; `None` for other values.
    pub(crate) fn scalar(&self) -> Option<String> {
        match self {
            Self::Text(text) | Self::Number(text) => Some(text.clone()),
            Self::Bool(truth) => Some(truth.to_string()),
            Self::Null | Self::List(_) | Self::Object(_) => None,
        }
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Json, E> {
        Ok(Json::Number(format!("{value:?}"))) // keeps the point of 1.0
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = list.next_element()? {
            values.push(value);
        }
        Ok(Json::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let mut members: Vec<(String, Json)> = Vec::new();
        while let Some(member) = object.next_entry()? {
            members.push(member);
        }
        let mut names: Vec<&str> = members.iter().map(|(name, _)| &**name).collect();
        names.sort_unstable();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            let name = pair[0].escape_debug();
            return Err(A::Error::custom(format!(
                "the field {name} appears twice in the object that ends"
            )));
        }
        Ok(Json::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_order_and_their_text() {
        let parsed = Json::parse(r#"{"b":[null,true,-1,10103.0,"x"],"a":{}}"#).expect("JSON");
        let list = [
            Json::Null,
            Json::Bool(true),
            number("-1"),
            number("10103.0"),
            Json::Text("x".to_owned()),
        ];
        let members = vec![
            ("b".to_owned(), Json::List(list.into())),
            ("a".to_owned(), Json::Object(Vec::new())),
        ];
        assert_eq!(parsed, Json::Object(members));
    }

    fn number(text: &str) -> Json {
        Json::Number(text.to_owned())
    }

    #[test]
    fn invalid_json_is_rejected() {
        let deep = "[".repeat(200) + &"]".repeat(200);
        for text in [
            "",
            "{",
            "{} {}",
            r#"{"a":1,"b":2,"a":3}"#,
            r#"[{"a":{"b":1,"b":1}}]"#,
            r#"{"a":1,"\u0061":2}"#,
            &deep,
        ] {
            assert_eq!(Json::parse(text), None, "{text}");
        }
        assert!(Json::parse(r#"[{"a":1},{"a":1}]"#).is_some(), "two objects");
    }
}
