# The image of the carts service. Its build context is a directory with the static binary; see docs/embedded-service.md.
FROM scratch
COPY carts /carts
USER 65532:65532
ENTRYPOINT ["/carts"]
