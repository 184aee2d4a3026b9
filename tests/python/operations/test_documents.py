"""Links between the documents, paths of pages in other files, the indexes, and named commands."""

import functools
import itertools
import os
import pathlib
import re
import subprocess

from paths import ROOT

COMMANDS = ROOT / "docs/reference/commands.md"
FLAG = re.compile(r"--[a-z][a-z-]*")
FENCED = re.compile(r"^ *```.*?^ *```$", re.DOTALL | re.MULTILINE)


@functools.cache
def files():
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    return [ROOT / name for name in names if (ROOT / name).is_file()]


def pages():
    return [file for file in files() if file.suffix == ".md"]


def prose(page):
    return FENCED.sub("", page.read_text())


def anchors(page):
    """The anchors of the headings, as GitHub forms them."""
    headings = re.findall(r"^#+ (.+)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def links(page):
    """The relative links of a page, as file and anchor."""
    for link in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        if "://" not in link:
            path, _, anchor = link.partition("#")
            yield pathlib.Path(os.path.normpath(page.parent / path)) if path else page, anchor


def test_every_link_has_its_file_and_anchor():
    found = [(page, file, anchor) for page in pages() for file, anchor in links(page)]
    assert len(found) > 200
    broken = [
        f"{page}: {file}#{anchor}"
        for page, file, anchor in found
        if not file.exists() or (anchor and anchor not in anchors(file))
    ]
    assert broken == []


def test_every_path_of_a_page_exists():
    path = re.compile(r"(?<![\w-])docs/[\w/-]+\.(?:md|svg)\b")
    found = [
        (file, name) for file in files() for name in path.findall(file.read_text(errors="replace"))
    ]
    assert len(found) > 50
    assert [f"{file}: {name}" for file, name in found if not (ROOT / name).exists()] == []


def test_every_page_is_in_an_index():
    index, decisions = ROOT / "docs/README.md", ROOT / "docs/adr/README.md"
    listed = {index} | {file for page in (index, decisions) for file, _ in links(page)}
    manual = [page for page in pages() if page.is_relative_to(ROOT / "docs")]
    assert [page for page in manual if page not in listed] == []


@functools.cache
def reference():
    """The sections of the generated page about commands, by their headings."""
    sections = re.split(r"^#+ ", COMMANDS.read_text(), flags=re.MULTILINE)[1:]
    return dict(section.split("\n", 1) for section in sections)


def command_lines(page):
    """The words after each `meridian` in the code of a page."""
    scripts = re.findall(r"```sh\n(.*?)```", page.read_text(), re.DOTALL)
    lines = "".join(scripts).replace("\\\n", " ").splitlines()
    spans = [span.replace("\n", " ") for span in re.findall(r"`([^`]+)`", prose(page))]
    for code in lines + spans:
        for words in re.findall(r"(?:^\s*|(?:--|\{) | /)meridian ([a-z][^|;#>]*)", code):
            yield words.split()


def unknown_words(words):
    """The subcommand or the flags that the reference does not have."""
    names = list(itertools.takewhile(lambda word: re.fullmatch(r"[a-z][a-z-]*", word), words))
    paths = [" ".join(names[:length]) for length in range(len(names), 0, -1)]
    path = next((path for path in paths if path in reference()), None)
    if path is None or (path != paths[0] and "```" not in reference()[path]):
        return names
    sections = [text for name, text in reference().items() if f"{name} ".startswith(f"{path} ")]
    known = FLAG.findall("".join([*sections, reference()["Connection flags"], " --json --help"]))
    return [flag for flag in FLAG.findall(" ".join(words)) if flag not in known]


def test_pages_use_the_present_commands_and_flags():
    with_former_names = (COMMANDS, ROOT / "CHANGELOG.md", ROOT / "tests/python/golden/README.md")
    found = [
        (page, words)
        for page in pages()
        if page not in with_former_names and page.parent.name != "adr"
        for words in command_lines(page)
    ]
    assert len(found) > 100
    assert [f"{page}: {' '.join(words)}" for page, words in found if unknown_words(words)] == []
    for former in ("cluster status", "region report", "status --key-set mrk-1"):
        assert unknown_words(former.split()) != []
