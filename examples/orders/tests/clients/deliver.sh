#!/bin/sh
# Delivers one desk after another with curl, until the file `stop` exists.
set -eu
number=0
while [ ! -e stop ]; do
    curl "$1/product/add?key=desk" --json '{"count": 1, "cents": 40000}' \
        --oauth2-bearer "$(cat secrets/staff.token)" -H "Idempotency-Key: desk-$number" \
        --retry 30 --retry-delay 1 --max-time 1 --fail --no-progress-meter --output answer
    echo confirmed
    number=$((number + 1))
done
