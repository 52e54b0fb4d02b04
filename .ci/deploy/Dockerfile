# The images that the check makes in place of pulling any. `images` prepares the context.
ARG BASE_IMAGE

# Stands in for the official image of Rust, with this machine's toolchain. Its CAs let Cargo pass the same proxies.
FROM $BASE_IMAGE AS rust
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev make && rm -rf /var/lib/apt/lists/*
COPY rust /usr/local
COPY ca-certificates.crt /etc/ssl/certs/
ENV CARGO_HOME=/usr/local/cargo

# Holds the namespaces of a pod.
FROM $BASE_IMAGE AS pause
USER 65535
ENTRYPOINT ["sleep", "infinity"]

FROM $BASE_IMAGE AS prometheus
COPY bin/prometheus /usr/local/bin/
USER 65535
ENTRYPOINT ["prometheus"]

# A machine that boots systemd. Each test starts the services that it needs.
FROM $BASE_IMAGE AS machine
RUN apt-get update && apt-get install -y --no-install-recommends \
        ca-certificates conntrack containerd containernetworking-plugins curl dbus docker.io e2fsprogs iproute2 iptables \
        nftables openssl procps python3 systemd xfsprogs && \
    rm -rf /var/lib/apt/lists/*
# The masked units would change the kernel, the clock or the consoles, which belong to the host.
RUN systemctl disable containerd docker docker.socket && \
    systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load systemd-timesyncd systemd-pstore systemd-random-seed \
        systemd-logind getty.target timers.target && \
    : >/etc/machine-id && rm -f /var/lib/dbus/machine-id
COPY bin /usr/local/bin
COPY docker-compose /usr/local/lib/docker/cli-plugins/
ENV container=docker
STOPSIGNAL SIGKILL
# Docker mounts the container's own cgroups read-only.
ENTRYPOINT ["sh", "-ec", "findmnt -Rlno TARGET /sys/fs/cgroup | xargs -n 1 mount -o remount,bind,rw; exec /lib/systemd/systemd"]

# The latest release, for the move from its deployment files to today's.
FROM vsr-check/orders AS orders-released
COPY orders back-up /usr/local/bin/
COPY server.toml /usr/local/share/orders/
