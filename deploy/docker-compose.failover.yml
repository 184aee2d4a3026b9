# Turns on automatic failover in a cluster whose volumes were created by version 0.4.0 or earlier. A new cluster of
# docker-compose.yml has it anyway; see docs/operation/automatic-failover.md.
#
#   docker compose -f deploy/docker-compose.yml -f deploy/docker-compose.failover.yml up
#
# The standby of each Region is the next one, and its witness the third. The plans stay in the data of the Regions.

x-us-east-1: &us-east-1
  environment: {MERIDIAN_FAILOVER__STANDBY: us-west-2, MERIDIAN_FAILOVER__WITNESS: eu-west-1}
x-us-west-2: &us-west-2
  environment: {MERIDIAN_FAILOVER__STANDBY: eu-west-1, MERIDIAN_FAILOVER__WITNESS: us-east-1}
x-eu-west-1: &eu-west-1
  environment: {MERIDIAN_FAILOVER__STANDBY: us-east-1, MERIDIAN_FAILOVER__WITNESS: us-west-2}

services:
  us-east-1-node-1: *us-east-1
  us-east-1-node-2: *us-east-1
  us-east-1-node-3: *us-east-1
  us-west-2-node-1: *us-west-2
  us-west-2-node-2: *us-west-2
  us-west-2-node-3: *us-west-2
  eu-west-1-node-1: *eu-west-1
  eu-west-1-node-2: *eu-west-1
  eu-west-1-node-3: *eu-west-1
