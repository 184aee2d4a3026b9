"""A cluster with its console, and Chromium as its user.

Every page that the browser reaches is inspected: no script error, no violation of the content
policy, no finding of axe-core, and no sideways scrolling. With MERIDIAN_SCREENSHOTS, a picture of
each one is saved in that folder.
"""

import base64
import contextlib
import dataclasses
import importlib.resources
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import typing
import urllib.parse
import warnings
import zlib
from collections.abc import Callable, Iterator

import pytest
from botocore.client import BaseClient
from selenium import webdriver
from selenium.common.exceptions import SessionNotCreatedException, WebDriverException
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.remote.webelement import WebElement

from operated_regions import client_at, policy
from processes import announced, wait_until

US, WEST, EU = "us-east-1", "us-west-2", "eu-west-1"
# Text that becomes an element, leaves an attribute or runs in a shell if it is not escaped.
MARKUP = "<img src=x onerror=alert(1)>\"'&amp;</textarea>$(id)`id`"

CHROMIUM_OPTIONS = [
    "--headless",
    "--no-sandbox",  # it does not start for root
    "--disable-gpu",
    "--disable-dev-shm-usage",
    # Only local names resolve, so that nothing leaves the machine.
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost",
    # Further processes and optimized scripts cost more time than they save in a short test.
    "--in-process-gpu",
    "--disable-site-isolation-trials",
    "--disable-features=RenderDocument,SpareRendererForSitePerProcess",
    "--enable-features=NetworkServiceInProcess2",
    "--js-flags=--no-opt --no-maglev",
]

# Finds the visible control with a text or a label. An open dialog hides all others.
FIND = """
const [selector, text] = arguments;
const nameOf = (it) => it.getAttribute("aria-label") ?? (it.labels?.[0] ?? it).innerText;
const names = [...(document.querySelector("dialog") ?? document).querySelectorAll(selector)]
  .filter((it) => it.checkVisibility())
  .map((it) => [it, nameOf(it).replace(/\\s+/g, " ").trim()])
  .sort(([a], [b]) => Boolean(b.closest("main")) - Boolean(a.closest("main")));
return (names.find(([, it]) => it === text) ?? names.find(([, it]) => it.startsWith(text)))?.[0];
"""
FORM_AND_STATES = """
const states = ["mistake", "problem", "review", "empty"];
const shown = states.filter((state) => document.querySelector(`.${state}`));
return [document.querySelector("[data-form]")?.dataset.form, ...shown].filter(Boolean);
"""
# To preload style sheets, axe-core would violate the content policy of the page.
AXE = """
axe.run({resultTypes: ["violations"], preload: false}).then(({violations}) => arguments[0](
  violations.flatMap((it) => it.nodes.map((node) => `${it.id}: ${node.html} ${node.failureSummary}`))
));
"""


@dataclasses.dataclass(frozen=True)
class View:
    """The way in which a person uses the console."""

    width: int
    scheme: str
    by_keyboard: bool

    def __str__(self) -> str:
        return f"{self.width}-{self.scheme}"


VIEWS = [
    View(1440, "light", by_keyboard=False),
    View(390, "dark", by_keyboard=True),
    View(1440, "dark", by_keyboard=True),
    View(390, "light", by_keyboard=False),
]


def every_view(test: Callable[..., None]) -> Callable[..., None]:
    """Runs a test in all views with `--long`, and otherwise in one that depends on its name."""
    usual = VIEWS[zlib.crc32(test.__name__.encode()) % len(VIEWS)]
    views = [pytest.param(view, marks=[] if view == usual else pytest.mark.long) for view in VIEWS]
    return pytest.mark.parametrize("view", views, ids=str)(test)


@dataclasses.dataclass(frozen=True)
class DevConsole:
    """A running `meridian dev`. With `account`, only that account of a cluster that tests share."""

    url: str
    data_dir: str
    account: str | None = None

    @property
    def socket(self) -> str:
        assert self.account is None, "operator commands would affect other tests"
        return f"--socket={self.data_dir}/admin.sock"

    def client(self, service: str = "kms", region: str = US) -> BaseClient:
        """A client of the administrator, as whom the console opens."""
        return client_at(self.url, service, self.account or "test", "test", region)

    def user(self, name: str, *statements: dict[str, typing.Any]) -> str:
        """Creates a user with these permissions, and returns its ARN."""
        iam = self.client("iam")
        arn: str = iam.create_user(UserName=name)["User"]["Arn"]
        if statements:
            iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
        return arn


@contextlib.contextmanager
def dev_console(folder: pathlib.Path, *options: str, nodes: int = 1) -> Iterator[DevConsole]:
    """An empty cluster of the default Regions."""
    settings = ["--ephemeral", "--listen=127.0.0.1:0", f"--nodes-per-region={nodes}"]
    with announced(folder, "dev", *settings, *options) as ready:
        yield DevConsole(ready["endpointUrl"], ready["dataDir"])


class Browser:
    """Chromium. Controls are named by their text or label, or by the beginning of it."""

    def __init__(
        self, driver: webdriver.Chrome, url: str, view: View, folder: pathlib.Path
    ) -> None:
        self.driver = driver
        self.url = url
        self.view = view
        self.folder = folder
        self.inspected: set[str] = set()
        self.account: str | None = None

    def enter_account(self, account: str) -> None:
        """Makes the root user of an account the administrator of this tab."""
        self.account = account
        self.act_as(f"arn:aws:iam::{account}:root")

    def open(self, path: str = "", *, may_be_silent: bool = False) -> None:
        """Opens a path below /console/, again while a card got no answer in time."""
        self.driver.get(f"{self.url}/console/{path}")
        self._arrive(may_be_silent=may_be_silent)

    def control(self, text: str, selector: str = "a, button, summary") -> WebElement:
        found: WebElement | None = self.driver.execute_script(FIND, selector, text)
        assert found is not None, f"no control {text!r} in:\n{self.text()}"
        return found

    def press(self, text: str) -> None:
        """Uses a control that stays on the page, such as a menu or a download."""
        self._activate(self.control(text), Keys.ENTER)

    def follow(self, text: str, *, may_be_silent: bool = False) -> None:
        """Uses a link or a button that leads to another page or opens a form."""
        self.leave_by(self.control(text))
        self._arrive(may_be_silent=may_be_silent)

    def fill(self, label: str, text: str) -> None:
        field = self.control(label, "input, textarea")
        field.clear()
        self._activate(field, Keys.END)
        self.driver.execute_cdp_cmd("Input.insertText", {"text": text})

    def choose(self, label: str, text: str) -> None:
        """Chooses the option of a list that begins with a text."""
        field = self.control(label, "select")
        options = field.find_elements(By.TAG_NAME, "option")
        index = next(i for i, it in enumerate(options) if it.text.startswith(text))
        if self.view.by_keyboard:
            field.send_keys(Keys.HOME + Keys.DOWN * index)
        else:
            options[index].click()

    def check(self, label: str) -> None:
        """Switches a box or a radio button."""
        self._activate(self.control(label, "[type=checkbox], [type=radio]"), Keys.SPACE)

    def upload(self, label: str, content: bytes) -> None:
        file = self.folder / f"upload-{len(list(self.folder.glob('upload-*')))}"
        file.write_bytes(content)
        self.control(label, "[type=file]").send_keys(str(file))

    def download(self, text: str) -> bytes:
        """Uses a control, and returns the file that it saves."""
        downloads = self.folder / "downloads"
        shutil.rmtree(downloads, ignore_errors=True)
        downloads.mkdir()
        self.press(text)

        def complete() -> list[pathlib.Path]:
            files = list(downloads.iterdir())
            is_partial = any(it.suffix == ".crdownload" or it.name[0] == "." for it in files)
            return [] if is_partial else files

        return typing.cast("list[pathlib.Path]", wait_until(complete, "a download"))[0].read_bytes()

    def submit(self, *, may_be_silent: bool = False) -> None:
        """Submits the open form."""
        self.leave_by(self.driver.find_elements(By.CSS_SELECTOR, ".form button.main")[-1])
        self._arrive(may_be_silent=may_be_silent)

    def leave_by(self, control: WebElement) -> None:
        """Uses a control and waits for the next page, without inspecting that page.

        The old page is recognized by a mark, because ChromeDriver can fail with an unknown error
        when it is asked about an element while the page is being replaced.
        """
        self.driver.execute_script("window.isOld = true")
        self._activate(control, Keys.ENTER)
        has_arrived = "return !window.isOld && document.readyState === 'complete'"
        self.until(lambda: self.driver.execute_script(has_arrived), "the next page")

    def value(self, label: str) -> str:
        return str(self.control(label, "input, textarea, select").get_property("value"))

    def texts(self, selector: str) -> list[str]:
        script = "return [...document.querySelectorAll(arguments[0])].map((it) => it.innerText)"
        return list(self.driver.execute_script(script, selector))

    def text(self, selector: str = "body") -> str:
        return "\n".join(self.texts(selector))

    def card(self, title: str) -> str:
        return self.text(f"[data-card={json.dumps(title)}]")

    def notice(self) -> str:
        """The message about the last action."""
        assert self.texts("[data-notice]"), f"no notice in:\n{self.text()}"
        return self.text("[data-notice]")

    def mistake(self) -> str:
        """The message of a form that was refused."""
        return self.text(".mistake, .problem")

    def await_text(self, text: str, selector: str = "main", seconds: float = 60) -> None:
        """Waits until the script has shown a text: after a refresh, a filter or an input."""
        self.until(lambda: text in self.text(selector), repr(text), seconds)

    def until(self, condition: Callable[[], object], what: str, seconds: float = 60) -> None:
        try:
            wait_until(condition, what, seconds)
        except AssertionError as error:
            raise AssertionError(f"{error}:\n{self.text()}") from None

    def act_as(self, arn: str) -> None:
        """Switches to a user or role of a cluster for development."""
        if self.account is None:
            self.open("switch")
            self.choose("User or role", arn)
            self.submit()
            return
        # That page lists only the default account, so this sets the cookie that it would set.
        cookie = {
            "url": self.url,
            "path": "/console",
            "name": f"meridian-{urllib.parse.urlsplit(self.url).port}-principal-0",
            "value": base64.urlsafe_b64encode(arn.encode()).decode().rstrip("="),
            "httpOnly": True,
        }
        self.driver.execute_cdp_cmd("Network.setCookie", cookie)

    def _activate(self, control: WebElement, key: str) -> None:
        if self.view.by_keyboard:
            assert int(str(control.get_property("tabIndex"))) >= 0
            control.send_keys(key)
        else:
            self.driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", control)
            control.click()

    def _arrive(self, *, may_be_silent: bool) -> None:
        """Waits for all cards: a busy machine misses the deadline of a page now and then."""
        notice = self.texts("[data-notice]")

        def has_answers() -> bool:
            if not self.texts("[data-silent]") or self.texts(".mistake, .problem, .review"):
                return True
            if not notice:  # a notice is shown once, so the script must refresh this page
                self.driver.get(self.driver.current_url)
            return False

        if not may_be_silent:
            self.until(has_answers, "the answers for all cards")
        self.inspect()

    def inspect(self, name: str = "") -> None:
        """Checks the present page. Each kind of page gets axe-core and a picture once."""
        run = self.driver.execute_script
        # A page about a failure has a status of its own, which Chromium logs.
        log = [it["message"] for it in self.driver.get_log("browser") if it["source"] != "network"]
        assert not log, log
        assert not run("return document.querySelector('img, [style]:not(.tooltip), [onerror]')")
        width = run("return document.documentElement.scrollWidth")
        assert width <= self.view.width, f"{self.driver.current_url} is {width} px wide"
        name = name or self._kind()
        if name not in self.inspected:
            self.inspected.add(name)
            self._save_picture(name)
            axe = importlib.resources.files("selenium_axe_python") / "axe-core/axe.min.js"
            run(axe.read_text())
            findings = self.driver.execute_async_script(AXE)
            assert not findings, "\n".join([self.driver.current_url, *findings])

    def _kind(self) -> str:
        """The path of the page without IDs, its open form, and the state of this."""
        path = self.driver.current_url.split("/console/")[1].split("?")[0]
        path = re.sub(r"(mrk-|cks-)?[0-9a-f-]{17,}", "id", path) or "overview"
        details = self.driver.execute_script(FORM_AND_STATES)
        return re.sub(r"[^\w-]+", "-", "-".join([path[:60], *details]))

    def _save_picture(self, name: str) -> None:
        if folder := os.environ.get("MERIDIAN_SCREENSHOTS"):
            self.driver.execute_script("scrollTo(0, 0)")
            height = self.driver.execute_script(
                "return document.querySelector('dialog') ? innerHeight : document.body.scrollHeight"
            )
            clip = {
                "x": 0,
                "y": 0,
                "width": self.view.width,
                "height": min(height, 4000),
                "scale": 1,
            }
            settings = {"captureBeyondViewport": True, "clip": clip}
            picture = self.driver.execute_cdp_cmd("Page.captureScreenshot", settings)["data"]
            pathlib.Path(folder, f"{name}.{self.view}.png").write_bytes(base64.b64decode(picture))


class Chromium:
    """One browser for many tests. Each of them gets a new tab, without cookies."""

    def __init__(self, folder: pathlib.Path) -> None:
        """Skips the test if Chromium is missing."""
        # The driver would end only Debian's script in /usr/bin, and leave the browser running.
        places = f"/usr/lib/chromium:{os.environ['PATH']}"
        program = shutil.which("chromium-headless-shell", path=places)
        self.driver_program = shutil.which("chromedriver")
        if program is None or self.driver_program is None:
            pytest.skip("install the packages chromium-headless-shell and chromium-driver")
        self.settings = webdriver.ChromeOptions()
        self.settings.binary_location = program
        for option in CHROMIUM_OPTIONS:
            self.settings.add_argument(option)
        self.settings.set_capability("goog:loggingPrefs", {"browser": "WARNING"})
        self.log = folder / "chromium.log"
        self.driver: webdriver.Chrome | None = None

    @contextlib.contextmanager
    def tab(self, url: str, folder: pathlib.Path, view: View = VIEWS[0]) -> Iterator[Browser]:
        """Opens a tab for the console at `url`."""
        driver = self.driver or self._start()
        self.driver = driver
        try:
            first_tab = driver.current_window_handle
            driver.switch_to.new_window("tab")
            size = {"width": view.width, "height": 900, "deviceScaleFactor": 1, "mobile": False}
            driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
            scheme = {"name": "prefers-color-scheme", "value": view.scheme}
            driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [scheme]})
            saving = {"behavior": "allow", "downloadPath": str(folder / "downloads")}
            driver.execute_cdp_cmd("Browser.setDownloadBehavior", saving)
        except WebDriverException:
            self.stop()
            raise
        try:
            yield Browser(driver, url, view, folder)
        finally:
            try:
                driver.close()
                driver.switch_to.window(first_tab)
                driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
                driver.get_log("browser")  # discards it
            except WebDriverException:
                self.stop()  # the next test starts a working browser

    def stop(self) -> None:
        if self.driver:
            self.driver.quit()
        self.driver = None

    def _start(self) -> webdriver.Chrome:
        """Retries once: very rarely the browser exits before it has opened any page."""
        try:
            return self._start_once()
        except SessionNotCreatedException:
            printed = self.log.read_text(errors="replace")
            warnings.warn(f"Chromium exited on startup:\n{printed}", stacklevel=2)
            return self._start_once()

    def _start_once(self) -> webdriver.Chrome:
        verbosity = ["--log-level=WARNING", "--enable-chrome-logs"]
        with self.log.open("a") as output:
            service = webdriver.ChromeService(
                self.driver_program, service_args=verbosity, log_output=output
            )
            return webdriver.Chrome(self.settings, service)


def run_commands(page: Browser, commands: str, **variables: str) -> str:
    """Runs commands in a shell as the administrator, and returns their output."""
    environment = {
        "PATH": f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(page.folder),
        "MERIDIAN_BIN": os.environ["MERIDIAN_BIN"],
        "AWS_ACCESS_KEY_ID": page.account or "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    script = f'meridian() {{ "$MERIDIAN_BIN" "$@"; }}\n{commands}'
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=page.folder,
        env=environment | variables,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, f"{commands}\n{done.stderr}"
    return done.stdout


def run_shown(page: Browser, selector: str = ".commands pre", **variables: str) -> str:
    """Runs the commands that a page shows."""
    return run_commands(page, page.text(selector), **variables)
