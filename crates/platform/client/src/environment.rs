//! Environment variables. An empty one counts as not set.

/// Returns the value of a variable.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(crate) fn of_process(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the variables in a text such as `A=1 B=2`.
#[cfg(test)]
pub(crate) fn of_text(text: &str) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let mut pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.find(|(own, _)| *own == name).map(|(_, value)| value.to_owned())
    }
}
