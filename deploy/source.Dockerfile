# The image of deploy/Dockerfile, for machines without Rust: a first stage compiles the binary.
# The context is the root of the repository. `docker compose up` builds it if its image is missing.

# An image with Rust 1.94.1 or newer, a C compiler, and glibc 2.34 or newer with its static library.
ARG RUST_IMAGE=rust:1-bookworm
FROM ${RUST_IMAGE} AS build

# `release`, or `dev`, which compiles sooner and runs slower.
ARG PROFILE=release
ENV CARGO_INCREMENTAL=0
WORKDIR /source
COPY . .
RUN cargo build --locked --package meridian --bin meridian --profile "${PROFILE}" \
    && mkdir -p /out/empty /out/licenses \
    && cp target/*/*/meridian /out/ \
    && cp LICENSE-* /out/licenses/ \
    && rm -r target

FROM scratch

COPY --from=build --chown=65532:65532 /out/empty /var/lib/meridian
COPY --from=build --chown=65532:65532 /out/empty /etc/meridian
COPY --from=build --chown=65532:65532 /out/empty /backups
COPY --from=build --chown=65532:65532 /out/empty /tmp
COPY --from=build /out/licenses /licenses
COPY --from=build /out/meridian /meridian

USER 65532:65532
WORKDIR /var/lib/meridian
EXPOSE 7600 7700
HEALTHCHECK --interval=10s --timeout=30s --start-period=30s CMD ["/meridian", "health"]
ENTRYPOINT ["/meridian"]
CMD ["--help"]
