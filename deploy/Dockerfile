# An image that contains only the static binary: no shell, no libraries, no package manager. `cargo image` creates the
# build context (the binary and an empty folder) and builds the image. Nothing is pulled.
FROM scratch

# Creates folders by copying an empty one, because the image has no mkdir. A new named volume that is mounted on one
# of them gets the owner of the folder.
COPY --chown=65532:65532 empty /var/lib/meridian
COPY --chown=65532:65532 empty /etc/meridian
COPY --chown=65532:65532 empty /backups

COPY meridian /meridian

# Numeric, because the image has no /etc/passwd.
USER 65532:65532
WORKDIR /var/lib/meridian

# 7600: AWS clients and health checks. 7700: other nodes, with mutual TLS.
EXPOSE 7600 7700

ENTRYPOINT ["/meridian"]
CMD ["--help"]
