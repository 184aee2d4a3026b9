# The image of Dockerfile, with the HSM agent, PKCS#11 modules and their shared libraries. The node starts the agent inside
# its container. `cargo image --hsm-module FILE` collects these files on this machine, and builds both images.
ARG BASE=meridian:dev
FROM ${BASE}

COPY root /
