//! Paths in the text of Rust code that rustfmt has formatted.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;

/// Returns the names in the root of the crate that a module uses. `depth` is the number of names
/// in the path of the module.
pub(super) fn used_in_root(text: &str, depth: usize) -> BTreeSet<String> {
    let in_root = |path: Vec<&str>| {
        let supers = path.iter().take_while(|name| **name == "super").count();
        let start = match path[0] {
            "crate" => 1,
            "super" if supers >= depth => supers,
            _ => return None,
        };
        path.get(start).map(|name| (*name).to_owned())
    };
    let mut tokens = tokens(text).into_iter().peekable();
    let mut used = BTreeSet::new();
    while let Some(token) = tokens.peek() {
        if matches!(*token, "crate" | "super") {
            used.extend(expand(&mut tokens).into_iter().filter_map(|it| in_root(it.path)));
        } else {
            tokens.next();
        }
    }
    used
}

/// Returns the names that a `lib.rs` imports, each with the first name of its path.
pub(super) fn exports(text: &str) -> BTreeMap<String, String> {
    let mut tokens = tokens(text).into_iter().peekable();
    let mut exports = BTreeMap::new();
    while tokens.any(|token| token == "use") {
        for Import { path, name } in expand(&mut tokens) {
            let module = path.into_iter().find(|name| !matches!(*name, "crate" | "self"));
            exports.extend(module.map(|module| (name.to_owned(), module.to_owned())));
        }
    }
    exports
}

/// A path without braces, and the name that it gets in a `use`.
struct Import<'a> {
    path: Vec<&'a str>,
    name: &'a str,
}

/// Reads one path, and returns one import for each member of the groups in it.
fn expand<'a>(tokens: &mut Peekable<impl Iterator<Item = &'a str>>) -> Vec<Import<'a>> {
    let Some(first) = tokens.next() else { return Vec::new() };
    let mut imports = Vec::new();
    if first == "{" {
        while tokens.peek().is_some() && tokens.next_if_eq(&"}").is_none() {
            imports.extend(expand(tokens));
            tokens.next_if_eq(&",");
        }
    } else if tokens.next_if_eq(&"::").is_some() {
        imports = expand(tokens);
        for import in &mut imports {
            import.path.insert(0, first);
        }
    } else {
        let alias = tokens.next_if_eq(&"as").and_then(|_| tokens.next());
        imports.push(Import { path: vec![first], name: alias.unwrap_or(first) });
    }
    imports
}

/// Returns the names, the `::` and the other signs in the code, without lines of comments and
/// without the module of tests.
fn tokens(text: &str) -> Vec<&str> {
    let is_of_name = |character: char| character.is_alphanumeric() || character == '_';
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut tokens = Vec::new();
    for mut rest in code.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        while let Some(first) = rest.chars().next() {
            let length = match rest.find(|character| !is_of_name(character)) {
                Some(0) if rest.starts_with("::") => 2,
                Some(0) => first.len_utf8(),
                end => end.unwrap_or(rest.len()),
            };
            tokens.push(&rest[..length]);
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_outside_of_comments_and_tests() {
        let text = "// crate::comment::A\nuse crate::one::A;\nuse crate::{two, three::B};\n\
                    fn f() { crate::four::f(); }\n#[cfg(test)]\nmod tests {\n use crate::five;\n}";
        assert_eq!(Vec::from_iter(used_in_root(text, 1)), ["four", "one", "three", "two"]);
    }

    #[test]
    fn groups_may_be_nested_and_have_several_lines() {
        let text = "use crate::{\n  a::{x, y as z},\n  B,\n};\npub(crate) fn f(_: my_crate::C) {}";
        assert_eq!(Vec::from_iter(used_in_root(text, 1)), ["B", "a"]);
    }

    #[test]
    fn super_counts_only_if_it_reaches_the_root() {
        let text = "use super::{a, super::b};\npub(super) fn f() { super::super::c::f() }";
        assert_eq!(Vec::from_iter(used_in_root(text, 2)), ["b", "c"]);
        assert!(used_in_root(text, 3).is_empty());
    }

    #[test]
    fn exports_have_the_module_that_defines_them() {
        let found = exports("mod a;\npub use a::{B, c as d};\npub use crate::e::f::G;");
        let found: Vec<_> =
            found.iter().map(|(name, module)| format!("{module}: {name}")).collect();
        assert_eq!(found, ["a: B", "e: G", "a: d"]);
    }
}
