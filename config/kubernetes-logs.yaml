# Sends the logs of all pods to a receiver. docs/agent.md has the commands for the Secret `posthouse-logs-tls`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: posthouse-logs
data:
  posthouse.toml: |
    [node]
    name = "pod-logs"               # as in the certificate, which all hosts share; each has its own node id

    [tls]
    ca = "/etc/posthouse-tls/ca.crt"
    cert = "/etc/posthouse-tls/pod-logs.crt"
    key = "/etc/posthouse-tls/pod-logs.key"

    [[agent.directory]]
    dir = "/var/log/pods"           # NAMESPACE_POD_UID/CONTAINER/0.log
    format = "cri"
    path_regex = '^([^_]+)_[^/]+/([^/]+)/'
    category = "k8s_{1}_{2}"        # namespace and container, so a new pod makes no new category
    exclude = ["*/posthouse-logs/*"]    # its own output

    [[upstream]]
    name = "receiver"
    addresses = ["logs.example:3706"]   # replace it by your receiver

    [[route]]
    name = "all"
    to = ["receiver"]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: posthouse-logs
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: posthouse-logs
  updateStrategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 10%}  # two pods cannot share a data directory
  template:
    metadata:
      labels:
        app.kubernetes.io/name: posthouse-logs
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - operator: Exists
      securityContext:
        runAsUser: 0  # the owner of the logs, and of a new hostPath
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: posthouse-logs
          image: posthouse:latest  # replace it by the name and version in your registry
          imagePullPolicy: IfNotPresent
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/posthouse}
            - {name: pods, mountPath: /var/log/pods, readOnly: true}
            - {name: config, mountPath: /etc/posthouse, readOnly: true}
            - {name: tls, mountPath: /etc/posthouse-tls, readOnly: true}
      volumes:
        - name: data  # read positions and the lines of an outage must outlive the pod
          hostPath: {path: /var/lib/posthouse-logs, type: DirectoryOrCreate}
        - name: pods
          hostPath: {path: /var/log/pods, type: Directory}
        - name: config
          configMap: {name: posthouse-logs}
        - name: tls
          secret: {secretName: posthouse-logs-tls, defaultMode: 0400}
