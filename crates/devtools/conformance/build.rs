//! Lists the files of the folder `cases`, so that they become part of the program.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs};

fn main() {
    let folder =
        PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("set by Cargo")).join("cases");
    println!("cargo::rerun-if-changed={}", folder.display());
    let entries = fs::read_dir(&folder).expect("the folder `cases` is part of the crate");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("readable").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    let mut list = "&[\n".to_owned();
    for file in files {
        let name = file.file_name().and_then(|name| name.to_str()).expect("names are UTF-8");
        let path = file.to_str().expect("the path of the sources is UTF-8");
        writeln!(list, "    ({name:?}, include_str!({path:?})),").expect("text can grow");
    }
    list.push_str("]\n");
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("set by Cargo")).join("cases.rs");
    fs::write(output, list).expect("the output folder can be written");
}
