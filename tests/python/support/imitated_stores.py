"""Object stores that cannot run here. Each enforces the rules of the pages that it names."""

import base64
import hashlib
import pathlib
import re
import urllib.parse
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from loopback_servers import Request, Response, Server

KEY = Credentials("meridian", "test-secret")
PART_BYTES_MIN = 5 << 20
S3_NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
Query = dict[str, str]


class Refusal(Exception):
    """Its arguments are a status and a code."""


def md5(data: bytes) -> bytes:
    return hashlib.md5(data).digest()


def etag(data: bytes) -> str:
    return f'"{md5(data).hex()}"'


def document(root: str, content: str, namespace: str = S3_NAMESPACE) -> Response:
    declaration = "<?xml version='1.0' encoding='UTF-8'?>"
    return Response(200, f"{declaration}<{root} xmlns='{namespace}'>{content}</{root}>")


class S3(Server):
    """The bucket `backups`. botocore computes the expected signatures.

    Amazon S3 API Reference: ListObjectsV2, GetObject, PutObject, DeleteObject,
    CreateMultipartUpload, UploadPart and CompleteMultipartUpload. A page may have fewer keys than
    the client allows.
    """

    region = "us-east-1"
    listing_namespace = S3_NAMESPACE
    page_size = 2

    def __init__(self, certificate: pathlib.Path | None = None) -> None:
        super().__init__(certificate)
        self.keys = {KEY.access_key: KEY}
        self.used_keys: list[str] = []
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}

    def answer(self, request: Request) -> Response:
        path, _, text = request.target.partition("?")
        name = urllib.parse.unquote(path).removeprefix("/backups/")
        query = dict(urllib.parse.parse_qsl(text, keep_blank_values=True))
        try:
            self.authenticate(request)
            return self.execute(request, name, query)
        except Refusal as refusal:
            status, code = refusal.args
            # Like S3, it quotes the request.
            message = escape(str(request.headers))
            return Response(
                status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
            )

    def authenticate(self, request: Request) -> None:
        pattern = r"AWS4-HMAC-SHA256 Credential=(.+?)/.*SignedHeaders=(.+), ?Signature=(.+)"
        found = re.fullmatch(pattern, request.headers.get("Authorization", ""))
        if not found or found[1] not in self.keys:
            raise Refusal(403, "InvalidAccessKeyId")
        key = self.keys[found[1]]
        headers = {name: request.headers[name] for name in found[2].split(";")}
        if headers.get("x-amz-security-token") != key.token:
            raise Refusal(400, "InvalidToken")
        if headers.get("x-amz-content-sha256") != hashlib.sha256(request.body).hexdigest():
            raise Refusal(400, "XAmzContentSHA256Mismatch")
        signed = AWSRequest(request.method, self.url + request.target, headers)
        signed.context["timestamp"] = headers["x-amz-date"]
        signer = S3SigV4Auth(key, "s3", self.region)
        text = signer.string_to_sign(signed, signer.canonical_request(signed))
        if signer.signature(text, signed) != found[3]:
            raise Refusal(403, "SignatureDoesNotMatch")
        self.used_keys.append(key.access_key)

    def execute(self, request: Request, name: str, query: Query) -> Response:
        match request.method, query:
            case "GET", {"list-type": "2"}:
                return self.list_objects(query)
            case "GET", _:
                return self.read(name, request.headers["Range"])
            case "POST", {"uploads": ""}:
                upload = f"+/={name}"
                self.uploads[upload] = {}
                return document("InitiateMultipartUploadResult", f"<UploadId>{upload}</UploadId>")
            case "PUT", {"uploadId": upload, "partNumber": number}:
                self.check_part(request)
                self.uploads[upload][int(number)] = request.body
                return Response(200, headers={"ETag": etag(request.body)})
            case "PUT", _:
                self.check_part(request)
                self.objects[name] = request.body
                return Response(200, headers={"ETag": etag(request.body)})
            case "POST", {"uploadId": upload}:
                return self.complete(name, upload, request.body)
            case "DELETE", {"uploadId": upload}:
                del self.uploads[upload]
                return Response(204)
            case "DELETE", _:
                return self.delete(name)
        raise Refusal(400, "InvalidArgument")

    def list_objects(self, query: Query) -> Response:
        after = base64.b64decode(query.get("continuation-token", "")).decode()
        names = sorted(it for it in self.objects if it.startswith(query["prefix"]) and it > after)
        content = f"<IsTruncated>{str(len(names) > self.page_size).lower()}</IsTruncated>"
        for name in names[: self.page_size]:
            content += f"<Contents><Key>{escape(name)}</Key><Size>{len(self.objects[name])}</Size></Contents>"
        if len(names) > self.page_size:
            token = base64.b64encode(names[self.page_size - 1].encode()).decode()
            content += f"<NextContinuationToken>{token}</NextContinuationToken>"
        return document("ListBucketResult", content, self.listing_namespace)

    def read(self, name: str, wanted: str) -> Response:
        if name not in self.objects:
            raise Refusal(404, "NoSuchKey")
        first, last = map(int, wanted.removeprefix("bytes=").split("-"))
        if first >= len(self.objects[name]):
            raise Refusal(416, "InvalidRange")
        return Response(206, self.objects[name][first : last + 1])

    def check_part(self, request: Request) -> None:
        if request.headers["Content-MD5"] not in (
            None,
            base64.b64encode(md5(request.body)).decode(),
        ):
            raise Refusal(400, "BadDigest")

    def check_sizes(self, sizes: list[int]) -> None:
        if any(size < PART_BYTES_MIN for size in sizes[:-1]):
            raise Refusal(400, "EntityTooSmall")

    def complete(self, name: str, upload: str, body: bytes) -> Response:
        numbered = sorted(self.uploads[upload].items())
        named = [
            (it.findtext("PartNumber"), it.findtext("ETag")) for it in ElementTree.fromstring(body)
        ]
        if named != [(str(number), etag(part)) for number, part in numbered]:
            raise Refusal(400, "InvalidPart")
        self.check_sizes([len(part) for _, part in numbered])
        self.objects[name] = b"".join(part for _, part in numbered)
        del self.uploads[upload]
        return document("CompleteMultipartUploadResult", f"<Key>{escape(name)}</Key>")

    def delete(self, name: str) -> Response:
        self.objects.pop(name, None)
        return Response(204)


def has_checksum_header(request: Request) -> bool:
    return any(name.lower().startswith("x-amz-checksum-") for name in request.headers)


class LockedS3(S3):
    """Object Lock with a default retention.

    Amazon S3 API Reference, `Content-MD5` of PutObject and UploadPart. The error is that of
    https://github.com/s3tools/s3cmd/issues/1436.
    """

    def check_part(self, request: Request) -> None:
        if "Content-MD5" not in request.headers and not has_checksum_header(request):
            raise Refusal(400, "InvalidRequest")
        super().check_part(request)


class R2(S3):
    """https://developers.cloudflare.com/r2/objects/multipart-objects"""

    region = "auto"

    def check_sizes(self, sizes: list[int]) -> None:
        if len(set(sizes[:-1])) > 1 or sizes[-1] > sizes[0]:
            raise Refusal(400, "InvalidPart")
        super().check_sizes(sizes)


class GoogleCloudStorage(S3):
    """The XML API.

    https://cloud.google.com/storage/docs/xml-api/reference-headers has `Content-MD5`, but no
    `x-amz-checksum-*`. The namespace is that of recorded listings. The error for a missing object
    is that of https://github.com/MaterializeInc/materialize/pull/27939.
    """

    region = "auto"
    listing_namespace = "http://doc.s3.amazonaws.com/2006-03-01"

    def execute(self, request: Request, name: str, query: Query) -> Response:
        if request.method in ("PUT", "POST") and "Content-Length" not in request.headers:
            raise Refusal(411, "MissingContentLength")
        if has_checksum_header(request):
            raise Refusal(400, "InvalidArgument")
        return super().execute(request, name, query)

    def delete(self, name: str) -> Response:
        if name not in self.objects:
            raise Refusal(404, "NoSuchKey")
        return super().delete(name)
