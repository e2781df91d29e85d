# ../../sentinel, for a trial on one host.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../sentinel]
components: [../patch]
