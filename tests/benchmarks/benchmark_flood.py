"""Floods a Region of three nodes with large PutKeyPolicy requests on thousands of connections.

Fails if there is an election, or if a request neither succeeds nor is throttled.
"""

import argparse
import collections
import concurrent.futures
import json
import pathlib
import resource
import tempfile

import wrk_load
from own_regions import US, OwnRegion, linked

EXPECTED = {"success", "ThrottlingException"}
# Counts the responses by their error code. `wrk` runs it on one thread.
OUTCOMES = """
counts = {}
response = function(status, _, body)
  local code = status == 200 and "success" or body:match('"__type":"(%w+)"') or tostring(status)
  counts[code] = (counts[code] or 0) + 1
end
setup = function(thread) only = thread end
done = function()
  for code, count in pairs(only:get("counts")) do io.write("outcome ", code, " ", count, "\\n") end
end
"""


def policy_of(size: int) -> str:
    """Returns a key policy of about `size` bytes that lets every caller in the account change it."""
    statement = {"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}
    count = size // len(json.dumps({"Sid": "s000", **statement}))
    statements = [{"Sid": f"s{number:03}", **statement} for number in range(count)]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def flood(region: OwnRegion, node: int, options: argparse.Namespace) -> collections.Counter[str]:
    key_id = region.kms(node).create_key()["KeyMetadata"]["KeyId"]
    members = {"KeyId": key_id, "Policy": policy_of(options.policy_bytes)}
    request = wrk_load.signed(region.url(node), US, region.access_key, "PutKeyPolicy", members)
    connections = options.connections // len(region.nodes)
    output = wrk_load.send(request, OUTCOMES, options.seconds, connections)
    outcomes = (line.split() for line in output.splitlines() if line.startswith("outcome "))
    return collections.Counter({code: int(count) for _, code, count in outcomes})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--connections", type=int, default=9_000)
    parser.add_argument("--policy-bytes", type=int, default=9_000)
    parser.add_argument("--seconds", type=int, default=30)
    options = parser.parse_args()
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    with tempfile.TemporaryDirectory() as folder, linked(pathlib.Path(folder), [US], 3) as [region]:
        first_term = region.status()["term"]
        with concurrent.futures.ThreadPoolExecutor() as threads:
            floods = threads.map(lambda node: flood(region, node, options), region.nodes)
            outcomes = sum(floods, collections.Counter[str]())
        elections = region.status()["term"] - first_term
    print(f"{elections} elections")
    for code, count in outcomes.most_common():
        print(f"{count:9} {code}")
    return 0 if elections == 0 and outcomes and outcomes.keys() <= EXPECTED else 1


if __name__ == "__main__":
    wrk_load.run(main)
