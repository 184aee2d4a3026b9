//! Checks that the image from source behaves like the packaged one.

use std::fs::read_to_string;
use std::path::Path;

const SETTINGS: [&str; 6] = ["USER", "WORKDIR", "EXPOSE", "HEALTHCHECK", "ENTRYPOINT", "CMD"];

fn settings_of(name: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../deploy").join(name);
    let text = read_to_string(path).expect(name);
    let (_, last_stage) = text.rsplit_once("FROM scratch").expect("an empty root");
    let is_setting = |line: &&str| SETTINGS.iter().any(|setting| line.starts_with(setting));
    last_stage.lines().filter(is_setting).map(str::to_owned).collect()
}

#[test]
fn both_images_run_in_the_same_way() {
    let packaged = settings_of("Dockerfile");
    assert_eq!(packaged.len(), SETTINGS.len());
    assert_eq!(settings_of("source.Dockerfile"), packaged);
}
