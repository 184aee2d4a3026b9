"""Renews its session early and in one Region only, and keeps the old one while that fails."""

import contextlib
import json
import uuid

from gallery import AWS_ERRORS, KEY_ID, Failover, admin, serve

account = admin("sts").get_caller_identity()["Account"]
trust = {"Effect": "Allow", "Principal": {"AWS": account}, "Action": "sts:AssumeRole"}
role = admin("iam").create_role(
    RoleName=f"orders-{uuid.uuid4()}",
    AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}),
)["Role"]

sts, kms = Failover("sts").clients[0], Failover()
session = sts.assume_role(RoleArn=role["Arn"], RoleSessionName="job")


def renew() -> None:
    with contextlib.suppress(*AWS_ERRORS):
        session.update(sts.assume_role(RoleArn=role["Arn"], RoleSessionName="job"))


serve(Encrypt=lambda: kms.call("encrypt", KeyId=KEY_ID, Plaintext=b"order"), renewal=renew)
