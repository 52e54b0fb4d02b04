# The ConfigMap keeps its name, so a kubelet updates the file in the running pods, and none is replaced.
configMapGenerator: [{ name: table, files: [table.toml], options: { disableNameSuffixHash: true } }]
