# From the root of the repository: `docker build -f examples/tenants/deploy/Dockerfile -t tenants .`
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/source/target,sharing=locked \
    cargo build --locked --profile dist -p tenants && cp target/dist/tenants /usr/local/bin/

# The order service's manifests run this image, so it has their paths. Their jobs call the program `orders`.
FROM debian:bookworm-slim
RUN useradd --uid 10001 --user-group orders && install -d -o orders -g orders -m 700 /etc/orders /var/lib/orders /var/lib/orders-archive /var/backups/orders && ln -s tenants /usr/local/bin/orders
COPY --from=build /usr/local/bin/tenants /usr/local/bin/
COPY examples/orders/deploy/back-up /usr/local/bin/
COPY examples/orders/deploy/server.toml /usr/local/share/orders/

USER 10001
WORKDIR /etc/orders
ENTRYPOINT ["tenants"]
