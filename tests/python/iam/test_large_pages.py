"""Pages end early when their policies are padded with white space."""

import json


def test_padded_policies_are_spread_over_pages(client_for, account):
    iam = client_for(account, service="iam")
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}}
    trust = json.dumps({"Version": "2012-10-17", "Statement": statement})
    padded = trust[:-1] + " " * 60_000 + "}"
    names = [f"role-{number:02}" for number in range(13)]
    for name in names:
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=padded)
    lists = {"list_roles": "Roles", "get_account_authorization_details": "RoleDetailList"}
    for operation, field in lists.items():
        pages = [page[field] for page in iam.get_paginator(operation).paginate()]
        assert [role["RoleName"] for page in pages for role in page] == names
        assert len(pages) == 2
