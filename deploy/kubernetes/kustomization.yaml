# kubectl apply -k deploy/kubernetes, in the namespace that you choose. Make the secret first:
#   kubectl create secret generic tidegate --from-file=postgres-url
# postgres-url is a file with one line: postgres://tidegate:PASSWORD@HOST:5432/app?sslmode=verify-full
#
# The manifests are rendered from the chart in deploy/helm by "go -C test/chart test -update".
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - bridge.yaml
  - exec.yaml
  - monitor.yaml # sends alerts if the secret tidegate-alerts has the key notify-url or ping-url
  # - maintain.yaml deletes published rows: see docs/maintenance.md
  # - deliver.yaml posts events to an application: edit its arguments and its secret first
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
configMapGenerator: # a changed file changes the name, and so starts new pods
  - name: tidegate
    files:
      - tidegate.yaml
labels:
  - pairs: {app.kubernetes.io/name: tidegate}
