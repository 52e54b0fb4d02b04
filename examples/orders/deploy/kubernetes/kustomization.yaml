# The base for any service. An overlay, such as ../kustomization.yaml, adds the image and the settings.
resources: [servers.yaml, network.yaml]
