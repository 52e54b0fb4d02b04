# The steps that `force` and `empty-volumes` share. They set `namespace` first, where an empty name means the current one.
# shellcheck shell=sh
kubectl() { command kubectl --namespace="${namespace?}" "$@"; }
template() { kubectl get statefulset orders -o "jsonpath={.spec.template.spec.containers[0]$1}"; }

# The StatefulSet's own count is 0 after an interrupted run, so the list of peers says how many servers there are.
settings=$(template '.envFrom[0].configMapRef.name')
# shellcheck disable=SC2016 # The variables are those of the template.
peers=$(kubectl get configmap "$settings" -o go-template='{{range $name, $value := .data}}{{println $name $value}}{{end}}' |
    sed -n 's/^[A-Z0-9_]*_PEER //p' | tr , ' ')
: "${peers:?the ConfigMap $settings has no setting that ends in _PEER}"

# Also keeps the callers away, until the overlay is applied again.
stop_servers() {
    kubectl delete service orders-api --ignore-not-found
    kubectl scale statefulset orders --replicas=0
    echo "waiting for the pods to stop, which those of a dead node do only once you delete the node"
    kubectl wait pod -l app=orders --for=delete --timeout=10m
}

start_servers() {
    kubectl scale statefulset orders --replicas="$(echo "$peers" | wc -w)"
}

# Takes the volumes from all servers but the given one. They stay in the cluster, so a mistake loses no data.
set_volumes_aside() {
    claims=$(kubectl get pvc -l app=orders -o jsonpath='{.items[*].metadata.name}')
    for claim in $claims; do
        if [ "$claim" = "data-${1-}" ]; then continue; fi

        volume=$(kubectl get pvc "$claim" -o jsonpath='{.spec.volumeName}')
        if [ -n "$volume" ]; then
            kubectl patch pv "$volume" -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
        fi
        kubectl delete pvc "$claim"
    done
}
