"""Sign-in, sessions and the protection of forms, on node processes."""

import base64
import contextlib
import json
import random
import ssl
import string

import pytest

from console_browser import dev_console, every_view
from console_requests import Visitor, call, exchange, new_key
from gateway_process import gateway
from operated_regions import allow, node_client, policy
from own_deployment import OwnDeployment, deployed, eventually, meridian
from own_regions import EU, US, initialized, started
from processes import announced, wait_until

ACCOUNT = "000000000000"


@pytest.fixture(scope="module")
def regions(tmp_path_factory):
    folder = tmp_path_factory.mktemp("console")
    us, eu = initialized(folder, [US, EU], 1, "")
    us.settings["MERIDIAN_API__TRUSTED_GATEWAYS"] = "[127.0.0.0/8]"
    eu.settings = us.settings
    with started([us, eu]) as both:
        yield both


def user(region, name, *statements):
    iam = region.client("iam")
    iam.create_user(UserName=name)
    if statements:
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def signed_in(region, key=None):
    visitor = Visitor(region.url())
    assert visitor.sign_in(key or region.access_key).status == 303
    return visitor


def state(region, key_id):
    return region.client("kms").describe_key(KeyId=key_id)["KeyMetadata"]["KeyState"]


def records(region, key, **term):
    found = call(region.url(), region.region, key, "SearchAudit", Terms=[term])
    return [json.loads(record) for _, record in found["records"]]


def test_a_session_has_the_permissions_of_its_credentials_and_is_recorded(regions):
    us, _ = regions
    key_id = new_key(us.client("kms"))
    disable = f"keys/{key_id}?action=disable"
    reader = signed_in(us, user(us, "reader", allow("kms:DescribeKey")))
    assert "You need kms:DisableKey on this key." in reader.post(disable).text
    assert state(us, key_id) == "Enabled"

    assert signed_in(us).post(disable, **{"User-Agent": "a browser"}).status == 303
    assert state(us, key_id) == "Disabled"
    # The disabled button was decided without a trial, so there is no refusal.
    [record] = [it for it in records(us, us.access_key, Key=key_id) if not it["readOnly"]][:-1]
    assert (record["eventName"], record["userAgent"]) == ("DisableKey", "a browser")
    assert record["sessionCredentialFromConsole"] == "true"
    assert record["userIdentity"]["accessKeyId"] == us.access_key[0]
    assert records(us, us.access_key, EventName="ConsoleLogin")
    assert us.access_key[1] not in us.log()


def test_a_session_ends_with_its_access_key_and_at_the_sign_out(regions):
    us, _ = regions
    key = user(us, "leaver")
    first, second = signed_in(us, key), signed_in(us, key)
    copy = Visitor(us.url())
    copy.cookies = dict(first.cookies)
    assert copy.is_signed_in()
    assert first.post("sign-out").status == 303
    assert "You are signed out." in first.send("").text
    assert "Your session has ended." in copy.send("").text
    assert second.is_signed_in()
    us.client("iam").update_access_key(UserName="leaver", AccessKeyId=key[0], Status="Inactive")
    assert not second.is_signed_in()


def test_a_long_session_token_keeps_its_limits_in_two_cookies(regions):
    us, _ = regions
    key_id = new_key(us.client("kms"))
    trust = policy({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": ACCOUNT}})
    iam = us.client("iam")
    role = iam.create_role(RoleName="limited", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    iam.put_role_policy(RoleName="limited", PolicyName="all", PolicyDocument=policy(allow("*")))
    letters = random.Random(1)
    tags = [
        {"Key": f"t{it}", "Value": "".join(letters.choices(string.ascii_letters, k=250))}
        for it in range(12)
    ]
    limit = policy(allow("kms:DescribeKey"))
    session = us.client("sts").assume_role(
        RoleArn=role, RoleSessionName="own", Policy=limit, Tags=tags
    )
    key = [session["Credentials"][it] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
    visitor = signed_in(us, key)
    assert len(visitor.session_cookies(US)) == 2
    assert "You need kms:DisableKey" in visitor.post(f"keys/{key_id}?action=disable").text

    # The token of other credentials is in each of their requests, and must not be a session.
    first, second = visitor.session_cookies(US)
    visitor.cookies |= {first: key[2][:3800], second: key[2][3800:]}
    assert not visitor.is_signed_in()


def test_a_session_belongs_to_its_region_and_not_to_the_api(regions):
    us, eu = regions
    visitor = signed_in(us)
    [name] = visitor.session_cookies(US)
    stranger = Visitor(eu.url())
    wait_until(lambda: stranger.sign_in(eu.access_key).status == 303, "a sign-in")
    stranger.cookies[stranger.session_cookies(EU)[0]] = visitor.cookies[name]
    assert not stranger.is_signed_in()

    headers = {"Cookie": f"{name}={visitor.cookies[name]}", "X-Amz-Target": "TrentService.ListKeys"}
    response = exchange(f"{us.url()}/", "POST", b"{}", headers)
    assert "MissingAuthenticationToken" in response.text
    assert response.headers["X-Content-Type-Options"] == "nosniff"


def test_forged_forms_change_nothing(regions):
    us, _ = regions
    key_id = new_key(us.client("kms"))
    disable = f"keys/{key_id}?action=disable"
    visitor, other = signed_in(us), signed_in(us)
    refusals = [
        visitor.post(disable, Origin=""),
        visitor.post(disable, Origin="null"),
        visitor.post(disable, Origin=f"{us.url()}1"),
        visitor.post(disable, {"_token": ""}),
        visitor.post(disable, {"_token": other.token}),
        visitor.post(disable, Host="rebound.example", Origin="http://rebound.example"),
        visitor.post(disable, **{"Content-Type": "multipart/form-data; boundary=x"}),
        Visitor(us.url()).post("", {"_sign-in": "1", "access-key": "a", "secret": "b"}),
    ]
    assert [it.status for it in refusals] == [403] * len(refusals)
    assert visitor.post(disable, {"file": "x" * 300_000}).status == 413
    for address in ["aliases?q=" + "!" * 2_000, "access?" + "a&" * 600, "a/" * 600]:
        assert visitor.send(address).status == 414
    assert visitor.send(f"{disable}&_token={visitor.token}").status == 200
    assert state(us, key_id) == "Enabled"
    back = visitor.post("scheme", {"scheme": "dark", "back": "//other.example/console/"})
    assert back.headers["Location"] == "/console/"


def test_a_form_that_is_submitted_twice_acts_once(regions):
    us, _ = regions
    kms, visitor = us.client("kms"), signed_in(us)
    key_id = new_key(kms)
    for expected in ["Disabled", "Enabled"]:
        assert visitor.post(f"keys/{key_id}?action=disable", {"_once": "1"}).status == 303
        assert state(us, key_id) == expected
        kms.enable_key(KeyId=key_id)
    assert "This form was already submitted" in visitor.send(f"keys/{key_id}").text


def test_a_browser_at_the_address_of_the_api_gets_the_console(regions):
    url = f"{regions[0].url()}/"
    assert exchange(url, "GET", headers={"Accept": "text/html"}).headers["Location"] == "/console/"
    assert exchange(url, "GET").status == 405


def test_pages_have_their_headers_and_no_cors(regions):
    us, _ = regions
    headers = signed_in(us).send("", Origin="https://other.example").headers
    assert headers["Content-Security-Policy"] == (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"
    )
    assert (headers["Cache-Control"], headers["X-Content-Type-Options"]) == ("no-store", "nosniff")
    assert not [name for name in headers if name.lower().startswith("access-control")]


def test_failed_sign_ins_look_alike_and_are_limited_by_address(regions):
    us, _ = regions

    def attempt(key, address, scheme="https"):
        """The node trusts this machine as a gateway, which names the address of the browser."""
        visitor = Visitor(us.url())
        way = {"x-meridian-client": f"{address} {scheme}"}
        visitor.send("", **way)
        fields = {"_sign-in": "1", "access-key": key[0], "secret": key[1]}
        return visitor.post("", fields, Origin=us.url().replace("http", scheme), **way)

    for key in [(us.access_key[0], "wrong"), ("AKIAUNKNOWN", "wrong"), ("\0<b>", "")]:
        response = attempt(key, "192.0.2.1")
        assert response.status == 401
        assert "The credentials are wrong or have expired." in response.text
    wait_until(lambda: attempt(("a", "b"), "192.0.2.1").status == 429, "the limit")
    accepted = attempt(us.access_key, "192.0.2.2")
    cookie = accepted.headers["Set-Cookie"]
    assert cookie.startswith("__Host-")
    assert cookie.endswith("; HttpOnly; SameSite=Strict; Secure; Path=/")
    assert records(us, us.access_key, EventName="ConsoleLogin")[0]["sourceIPAddress"] == "192.0.2.2"
    assert "requires HTTPS" in attempt(us.access_key, "192.0.2.2", "http").text


def test_other_regions_execute_only_reads_with_their_own_policies(regions):
    us, eu = regions
    key_id = us.share_key(eu)
    key = user(us, "traveller", allow("kms:*"))
    blob = us.encrypt(key_id)["CiphertextBlob"]

    def read(operation, region=EU, service="kms", **parameters):
        request = {"Region": region, "Service": service, "Operation": operation}
        return call(us.url(), US, key, "ReadInRegion", **request, Parameters=parameters)

    described = wait_until(lambda: read("DescribeKey", KeyId=key_id).get("KeyMetadata"), "a read")
    assert f":{EU}:" in described["Arn"]
    assert records(eu, eu.access_key, Principal="traveller")[0]["eventName"] == "DescribeKey"
    ciphertext = {"CiphertextBlob": base64.b64encode(blob).decode()}
    assert read("Decrypt", **ciphertext, DryRun=True)["__type"] == "DryRunOperationException"
    for refused in [
        read("Decrypt", **ciphertext),
        read("DisableKey", KeyId=key_id),
    ]:
        assert refused["__type"] == "ValidationException"
    assert read("DescribeKey", "ap-south-1")["__type"] == "UnsupportedOperationException"
    assert read("DescribeCluster", service="meridian")["__type"] == "AccessDeniedException"
    denial = {"Effect": "Deny", "Action": "kms:DescribeKey", "Resource": "*", "Principal": "*"}
    owner = allow("kms:*", Principal={"AWS": ACCOUNT})
    eu.client("kms").put_key_policy(KeyId=key_id, Policy=policy(owner, denial))
    assert read("DescribeKey", KeyId=key_id)["__type"] == "AccessDeniedException"


def test_a_gateway_passes_the_console_to_the_region_in_the_address(regions, tmp_path):
    nodes = {region.region: [region.url()] for region in regions}
    with gateway(tmp_path, nodes) as url:
        visitor = Visitor(url)
        for region in regions:
            path = f"?region={region.region}"
            wait_until(lambda: visitor.sign_in(region.access_key, path).status == 303, "a sign-in")  # noqa: B023
            assert f"Served by {region.region}" in visitor.send(path).text


def test_the_link_of_an_operator_works_once(regions, tmp_path):
    us, _ = regions
    with announced(tmp_path, "console", us.socket()) as ready:
        url, path = ready["url"].split("/console/")
        operator, stranger = Visitor(url), Visitor(url)
        assert [stranger.send(it).status for it in ("", "?code=0", "regions")] == [403] * 3
        assert stranger.send(path, Host="rebound.example").status == 403
        assert operator.send(path).status == 303
        assert stranger.send(path).status == 403
        wait_until(lambda: f"{EU}" in operator.send("regions").text, "the other Region")
        assert operator.send("keys").status == 404
        cookies = dict(operator.cookies)
        assert operator.post("sign-out").status == 303
        operator.cookies = cookies
        assert operator.send("").status == 403


def test_only_this_machine_opens_a_development_console(tmp_path):
    with dev_console(tmp_path, f"--regions={US}") as dev:
        visitor = Visitor(dev.url)
        assert "Switch user or role" in visitor.send("").text
        assert visitor.send("", Host="rebound.example").status == 403
        assert visitor.send("", **{"x-meridian-client": "192.0.2.1 https"}).status != 200
        key_id = new_key(dev.client())
        trust = policy({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": ACCOUNT}})
        role = dev.client("iam").create_role(RoleName="r", AssumeRolePolicyDocument=trust)["Role"]
        for arn in [dev.user("nobody"), role["Arn"]]:
            visitor.send("switch")
            assert visitor.post("switch", {"principal": arn}).status == 303
            assert "You need kms:DescribeKey" in visitor.send(f"keys/{key_id}").text


def test_a_remote_development_cluster_has_sessions_of_one_hour(tmp_path):
    options = ["--danger-allow-remote", "--clock=virtual", f"--regions={US}"]
    with dev_console(tmp_path, *options) as dev:
        visitor = Visitor(dev.url)
        wait_until(lambda: visitor.sign_in(("test", "test")).status == 303, "a sign-in")
        assert [visitor.send(it).status for it in ("faults", "switch")] == [404, 404]
        folder = f"--data-dir={dev.socket.split('=')[1].removesuffix('/admin.sock')}"
        meridian("clock", "advance", "59m", folder)
        assert visitor.is_signed_in()
        meridian("clock", "advance", "2m", folder)
        assert "Your session has ended. Nothing was changed." in visitor.post("keys").text


@pytest.mark.slow
def test_tenants_and_nodes_without_the_setting_show_no_cluster(tmp_path):
    with deployed(tmp_path, start=False) as own:
        own.settings = {
            "MERIDIAN_CONSOLE__CLUSTER_ACCOUNTS": "[]",
            "MERIDIAN_CONSOLE__ENABLED": "false",
        }
        own.start(1)
        assert Visitor(own.url()).send("").status == 404
        refusal = call(own.url(), US, own.access_key, "DescribeCluster")
        assert "is not in [console] cluster_accounts" in refusal["message"]


@pytest.mark.slow
def test_a_region_without_a_leader_takes_sign_ins_and_says_what_is_missing(tmp_path):
    with deployed(tmp_path, nodes=3) as own:
        key_id = new_key(own.kms())
        eventually(node_client(own, "sts").get_session_token)
        own.kill(2, 3)
        visitor = Visitor(own.url())
        assert visitor.sign_in(own.access_key).status == 303
        for path in ["", "keys", f"keys/{key_id}", "regions", "quotas"]:
            wait_until(lambda: f"{US} has no leader" in visitor.send(path).text, "the notice")  # noqa: B023
        visitor.post("sign-out")
        assert "the Region has not confirmed it" in visitor.send("").text


@pytest.mark.slow
def test_a_sealed_node_says_so_and_its_operator_sees_it(tmp_path):
    passphrase = tmp_path / "passphrase"
    passphrase.write_text("a long passphrase")
    with deployed(tmp_path) as own:
        visitor = Visitor(own.url())
        wait_until(lambda: visitor.sign_in(own.access_key).status == 303, "a sign-in")
        slot = ["deployment", "slot", f"--directory={own.files}", f"--region={US}"]
        meridian(*slot, "add", "passphrase", "--new-passphrase-file", passphrase)
        meridian(*slot, "--passphrase-file", passphrase, "remove", "file")
        own.command("node", "seal")
        own.await_output("it is sealed")
        assert "This node is sealed." in visitor.send("keys").text
        assert "This node is sealed." in Visitor(own.url()).sign_in(own.access_key).text
        with announced(tmp_path, "console", own.socket()) as ready:
            url, path = ready["url"].split("/console/")
            operator = Visitor(url)
            operator.send(path)
            for path in ["", "regions"]:
                wait_until(lambda: "sealed" in operator.send(path).text.lower(), "the seal")  # noqa: B023


@pytest.mark.browser
@every_view
def test_sign_in_with_a_browser_over_tls(chromium, tmp_path, view):
    own = OwnDeployment(tmp_path, api="--api-name=127.0.9.{node}")
    context = ssl.create_default_context(cafile=own.files / "admin/api-ca.pem")
    url = own.url().replace("http", "https")
    own.spawn()
    try:

        def has_sessions():
            with contextlib.suppress(OSError):
                return Visitor(url, context).sign_in(own.access_key).status == 303

        wait_until(has_sessions, "the node")
        with chromium.tab(url, tmp_path, view) as page:
            page.driver.execute_cdp_cmd("Security.setIgnoreCertificateErrors", {"ignore": True})
            page.open("keys")
            page.fill("Access key ID", own.access_key[0])
            page.fill("Secret access key", "wrong")
            page.submit()
            assert page.value("Access key ID") == own.access_key[0]
            assert "wrong or have expired" in page.mistake()
            page.fill("Secret access key", own.access_key[1])
            page.submit()
            assert page.text("h1") == "Keys"
            assert page.driver.execute_script("return document.cookie") == ""
            page.press("admin")
            page.follow("Dark scheme")
            assert (
                page.driver.execute_script("return document.documentElement.dataset.scheme")
                == "dark"
            )
            page.press("admin")
            page.follow("Sign out")
            assert page.notice().strip() == "You are signed out."
    finally:
        own.kill(1)
