resources: [settings.yaml, servers.yaml, backups.yaml]
# Name the image that you have pushed, here and in force.yaml.
images: [{ name: orders, newName: orders, newTag: local }]
