# The steps of the scripts that take volumes away. They set `namespace` first, where an empty name means the current one.
# shellcheck shell=sh
kubectl() { command kubectl --namespace="${namespace?}" "$@"; }
template() { kubectl get statefulset orders -o "jsonpath={.spec.template.spec.containers[0]$1}"; }

fail() {
    echo "$1" >&2
    exit 1
}

# The StatefulSet's own count is 0 after an interrupted run, so the list of peers says how many servers there are.
settings=$(template '.envFrom[0].configMapRef.name')
# shellcheck disable=SC2016 # The variables are those of the template.
peer_setting=$(kubectl get configmap "$settings" -o go-template='{{range $name, $value := .data}}{{println $name $value}}{{end}}' |
    grep '^[A-Z0-9_]*_PEER ') || fail "the ConfigMap $settings must have a setting that ends in _PEER"
peers=$(echo "${peer_setting#* }" | tr , ' ')
servers=$(echo "$peers" | wc -w)

# Prints the names of the ready pods, without the given one.
ready_pods_but() {
    states=$(kubectl get pods -l app=orders \
        -o jsonpath='{range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}') || exit
    echo "$states" | awk -v pod="$1" '$1 != pod && $2 == "True" { print $1 }'
}

# Also keeps the callers away, until the overlay is applied again.
stop_servers() {
    kubectl delete service orders-api --ignore-not-found
    kubectl scale statefulset orders --replicas=0
    echo "waiting for the pods to stop, which those of a dead node do only once you delete the node"
    kubectl wait pod -l app=orders --for=delete --timeout=10m
}

# Usage: run_pods FIRST COUNT
run_pods() {
    kubectl patch statefulset orders -p "{\"spec\": {\"ordinals\": {\"start\": $1}, \"replicas\": $2}}"
}

start_servers() {
    run_pods 0 "$servers"
}

# Deletes a claim. Its volume stays in the cluster, so a mistake loses no data.
set_aside() {
    volume=$(kubectl get pvc "$1" -o jsonpath='{.spec.volumeName}')
    if [ -n "$volume" ]; then
        kubectl patch pv "$volume" -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
    fi
    kubectl delete pvc "$@"
}

# Takes the volumes from all stopped servers but the given one.
set_all_aside_but() {
    claims=$(kubectl get pvc -l app=orders -o jsonpath='{.items[*].metadata.name}')
    for claim in $claims; do
        if [ "$claim" != "data-$1" ]; then set_aside "$claim"; fi
    done
}
