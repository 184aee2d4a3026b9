"""Clients for the tests of CloudFormation, in the account of each test."""

import json

import pytest
from meridian_kms import Cluster

from aws_clients import client, session_key
from stack_client import Stack, policy


@pytest.fixture
def aws(client_for, account):
    """Makes a client of a service: `aws("iam")`."""
    return lambda service, region="us-east-1": client_for(account, region, service)


@pytest.fixture
def stack(aws):
    return Stack(aws("cloudformation"))


@pytest.fixture
def user(aws, cluster):
    """Makes a user with these statements, and returns its CloudFormation client."""

    def make(*statements, service="cloudformation"):
        iam = aws("iam")
        iam.create_user(UserName="u")
        iam.put_user_policy(
            UserName="u", PolicyName="p", PolicyDocument=json.dumps(policy(*statements))
        )
        access_key = session_key(iam.create_access_key(UserName="u")["AccessKey"])
        return client(cluster.gateway, key=access_key, service=service)

    return make


@pytest.fixture(scope="module")
def lenient():
    with Cluster(options=["--skip-unsupported-resources", "--any-credentials"]) as local:
        yield local
