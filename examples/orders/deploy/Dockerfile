# From the root of the repository: `docker build -f examples/orders/deploy/Dockerfile -t orders .`
# For your own service, add `--build-arg PACKAGE=shop --build-arg DEPLOY=deploy`.
ARG BUILD_IMAGE=rust:1.100-bookworm
ARG BASE_IMAGE=debian:bookworm-slim

# The Cargo package, and its binary.
ARG PACKAGE=orders
ARG PROGRAM=$PACKAGE

FROM $BUILD_IMAGE AS build
ARG PACKAGE
ARG PROGRAM
WORKDIR /source
COPY . .
# A workspace without the profile `dist` gets its release profile.
ENV CARGO_PROFILE_DIST_INHERITS=release
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/source/target,sharing=locked \
    cargo build --locked --profile dist -p "$PACKAGE" --bin "$PROGRAM" --features vsr-server/buckets,vsr-server/opentelemetry && \
    install -D -t /built "target/dist/$PROGRAM"

FROM $BASE_IMAGE
# The CAs are for the provider and the bucket, curl is for the health check, and openssl makes the secrets.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl openssl && rm -rf /var/lib/apt/lists/*
# A new volume takes the owner and the mode of its directory in the image.
RUN useradd --uid 10001 --user-group orders && \
    install -d -o orders -g orders -m 700 /etc/orders /var/lib/orders /var/lib/orders-archive

# This directory, from the root of the repository.
ARG DEPLOY=examples/orders/deploy
COPY $DEPLOY/make-tokens $DEPLOY/make-certificate /usr/local/bin/
COPY $DEPLOY/server.toml /usr/local/share/orders/

# Every program also gets the name `orders`, so that the manifests and the manual's commands work unchanged.
ARG PROGRAM
COPY --from=build /built /usr/local/bin
RUN test -e /usr/local/bin/orders || ln -s "$PROGRAM" /usr/local/bin/orders

USER 10001
WORKDIR /etc/orders
ENTRYPOINT ["orders"]
CMD ["serve"]
