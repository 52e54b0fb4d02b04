apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
# Name the image that you have pushed. It replaces `orders` in the servers and the router.
images: [{ name: orders, newName: tenants, newTag: local }]
