# From the root of the repository: `docker build -f examples/orders/deploy/Dockerfile -t orders .`
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/source/target,sharing=locked \
    cargo build --locked --profile dist -p orders --bin orders && cp target/dist/orders /usr/local/bin/

FROM debian:bookworm-slim
# The CAs are for the provider, curl is for the health check, and openssl makes the secrets.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl openssl && rm -rf /var/lib/apt/lists/*
# A new volume takes the owner and the mode of its directory in the image.
RUN useradd --uid 10001 --user-group orders && install -d -o orders -g orders -m 700 /etc/orders /var/lib/orders /var/lib/orders-archive /var/backups/orders
COPY --from=build /usr/local/bin/orders /usr/local/bin/
COPY examples/orders/deploy/make-tokens examples/orders/deploy/make-certificate examples/orders/deploy/back-up /usr/local/bin/
COPY examples/orders/deploy/server.toml /usr/local/share/orders/

USER 10001
WORKDIR /etc/orders
ENTRYPOINT ["orders"]
CMD ["serve"]
